package alarm

import (
	"cmp"
	"fmt"
	netmail "net/mail"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
)

// maxSubject is the length of the longest subject, in characters.
const maxSubject = 150

// message composes the mail for a notice.
func (s destination) message(from string, n Notice) (*mail.Msg, error) {
	m := mail.NewMsg(mail.WithNoDefaultUserAgent())
	to, err := netmail.ParseAddressList(s.To)
	if err != nil {
		return nil, err
	}

	m.ToMailAddress(to...)
	if err := m.From(from); err != nil {
		return nil, err
	}
	state := map[Stage]string{Ends: "OK"}[n.Stage]
	if n.Type == Test {
		state = "TEST"
	}

	subject := []rune(fmt.Sprintf("[%s] %s: %s", s.Cluster, cmp.Or(state, n.Severity), n.text()))
	m.Subject(string(subject[:min(len(subject), maxSubject)]))
	m.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834: no out-of-office replies
	var body strings.Builder
	fmt.Fprintf(&body, "%s\n\n", n.text())
	if n.summary != nil {
		fmt.Fprintf(&body, "%s\n\nIn detail:\n\n%s\n\n", strings.Join(n.summary.groups, "\n"),
			strings.Join(n.summary.details, "\n"))
	}
	for _, row := range [][2]string{
		{"Cluster", s.Cluster}, {"Time", n.Time.UTC().Format(time.RFC3339)}, {"Guest", n.Guest}, {"Host", n.Host},
		{"Alarm", n.ID}, {"Sent by", s.Node},
	} {
		if row[1] != "" {
			fmt.Fprintf(&body, "%-8s %s\n", row[0]+":", row[1])
		}
	}

	body.WriteString("\nRun hamgr status to see the current state of the cluster.\n")
	m.SetBodyString(mail.TypeTextPlain, body.String())
	return m, nil
}
