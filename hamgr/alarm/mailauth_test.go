package alarm

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/config"
)

func TestMailLogin(t *testing.T) {
	for _, c := range []struct {
		scheme     string
		mechanisms []string
	}{
		{"starttls", []string{"SCRAM-SHA-256", "CRAM-MD5", "PLAIN"}},
		{"starttls", []string{"NTLM", "LOGIN"}},
		{"starttls", []string{"CRAM-MD5"}},
		{"smtps", []string{"CRAM-MD5", "PLAIN"}},
	} {
		r := newRelay(t, c.scheme, c.mechanisms...)
		url := strings.Replace(c.scheme, "starttls", "smtp", 1) + "://me:secret@" + r.addr
		got := alarmsTo(config.Receiver{URL: url, To: "ops@example.org", CAFile: r.caFile}).Test(t.Context(), "")
		if got[0].Problem != "" || len(r.delivered) != 1 {
			t.Errorf("%s with %v: got %q and %d mails, want one mail",
				c.scheme, c.mechanisms, got[0].Problem, len(r.delivered))
		}
	}
}
