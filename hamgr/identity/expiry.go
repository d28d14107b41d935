package identity

import (
	"fmt"
	"time"
)

// WarnBefore is how long before its expiry a certificate is reported.
const WarnBefore = 30 * 24 * time.Hour

// never is the expiry date of the CA's and the nodes' certificates (RFC 5280, section 4.1.2.5). A real date would
// depend on the clock of the first host, and would stop the whole cluster at once.
var never = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)

// ExpiryWarning describes a certificate that has expired or expires within WarnBefore, and returns "" for any other.
// subject names the certificate, as in "the client certificate of alice".
func ExpiryWarning(subject string, expires, now time.Time) string {
	date := expires.UTC().Format("2006-01-02 15:04 MST")
	switch {
	case now.After(expires):
		return fmt.Sprintf("%s expired on %s", subject, date)
	case now.Add(WarnBefore).After(expires):
		return fmt.Sprintf("%s expires on %s", subject, date)
	}
	return ""
}
