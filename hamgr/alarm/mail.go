package alarm

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	netmail "net/mail"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
)

const (
	longestSubject = 150
	// mailAgain is the pause after a server has refused a login or a mail for now. Many lock out who tries all the time.
	mailAgain = time.Minute
)

// mail sends one message for a notice.
func (s sources) mail(ctx context.Context, n Notice) error {
	m, err := s.message(n)
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	c, err := s.mailClient()
	if err != nil {
		return err
	}
	err = c.DialAndSendWithContext(ctx, m)
	refusal, answered := errors.AsType[*mail.SendError](err)
	switch {
	case err == nil || m.IsDelivered():
		return nil
	case answered && refusal.ErrorCode() >= 500:
		return fmt.Errorf("%w: %w", errRefused, err)
	case answered || strings.Contains(err.Error(), "AUTH"):
		return errBusy{err, mailAgain}
	}
	return err
}

func (s sources) message(n Notice) (*mail.Msg, error) {
	m := mail.NewMsg(mail.WithNoDefaultUserAgent())
	to, err := netmail.ParseAddressList(s.To)
	if err != nil {
		return nil, err
	}
	m.ToMailAddress(to...)
	if err := m.From(cmp.Or(s.From, to[0].Address)); err != nil {
		return nil, err
	}
	state := map[Stage]string{Ends: "OK"}[n.Stage]
	if n.Type == Test {
		state = "TEST"
	}
	subject := []rune(fmt.Sprintf("[%s] %s: %s", s.Cluster, cmp.Or(state, n.Severity), n.text()))
	m.Subject(string(subject[:min(len(subject), longestSubject)]))
	m.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834: no out-of-office replies
	var body strings.Builder
	fmt.Fprintf(&body, "%s\n\n", n.text())
	for _, row := range [][2]string{{"Cluster", s.Cluster}, {"Time", n.Time.UTC().Format(time.RFC3339)}, {"Guest", n.Guest}, {"Host", n.Host}, {"Alarm", n.ID}, {"Sent by", s.Node}} {
		if row[1] != "" {
			fmt.Fprintf(&body, "%-8s %s\n", row[0]+":", row[1])
		}
	}
	body.WriteString("\nhamgr status shows how the cluster is now.\n")
	m.SetBodyString(mail.TypeTextPlain, body.String())
	return m, nil
}

// mailClient sends a password over verified TLS only. Without one it takes the TLS that the server offers, as mail servers do (RFC 7435):
// the certificate of a local relay is usually self-signed.
func (s sources) mailClient() (*mail.Client, error) {
	u, err := url.Parse(s.URL)
	if err != nil {
		return nil, err
	}
	trust, err := s.tls()
	if err != nil {
		return nil, err
	}
	trust = cmp.Or(trust, &tls.Config{})
	trust.ServerName = u.Hostname()
	usual, options := "587", []mail.Option{mail.WithTLSConfig(trust), mail.WithTLSPolicy(mail.TLSMandatory)}
	switch {
	case u.Scheme == "smtps":
		usual, options = "465", append(options, mail.WithSSL())
	case u.User == nil:
		if usual = "25"; s.CAFile == "" {
			trust.InsecureSkipVerify, options = true, append(options, mail.WithTLSPolicy(mail.TLSOpportunistic))
		}
	}
	if u.User != nil {
		password, _ := u.User.Password()
		if s.TokenFile != "" {
			text, err := os.ReadFile(s.TokenFile)
			if err != nil {
				return nil, fmt.Errorf("token_file: %w", err)
			}
			password = strings.TrimSpace(string(text))
		}
		options = append(options, mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover), mail.WithUsername(u.User.Username()), mail.WithPassword(password))
	}
	port, err := strconv.Atoi(cmp.Or(u.Port(), usual))
	if err != nil {
		return nil, err
	}
	host := u.Hostname()
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	return mail.NewClient(host, append(options, mail.WithPort(port))...)
}
