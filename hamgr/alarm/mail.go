package alarm

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	netmail "net/mail"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/wneessen/go-mail"

	"github.com/hamgr/hamgr/hamgr/config"
)

const (
	maxSubject = 150
	// mailRetryDelay is the pause after a server has refused a login, or has deferred a mail. Many servers lock out
	// clients that keep trying.
	mailRetryDelay = time.Minute
)

// perRecipient splits a mail receiver into one receiver for each address, so that an unknown or full mailbox neither
// drops nor delays the alarms of the others. Other receivers are returned as they are.
func perRecipient(r config.Receiver) []config.Receiver {
	addresses, err := netmail.ParseAddressList(r.To)
	if err != nil || len(addresses) < 2 {
		return []config.Receiver{r}
	}
	var list []config.Receiver
	for _, to := range addresses {
		r.To = to.String()
		list = append(list, r)
	}
	return list
}

// firstAddress returns the first address of a list without its display name, or "" if there is none.
func firstAddress(list string) string {
	addresses, err := netmail.ParseAddressList(list)
	if err != nil || len(addresses) == 0 {
		return ""
	}
	return addresses[0].Address
}

// mail sends one message for a notice. The default sender is the first configured recipient. Servers that verify
// senders reject that address once its mailbox is closed, so the recipient's own address is tried next.
func (s destination) mail(ctx context.Context, n Notice) error {
	own := firstAddress(s.To)
	from := cmp.Or(s.From, firstAddress(s.allRecipients), own)
	err := s.mailFrom(ctx, from, n)
	if errors.Is(err, errRefused) && s.From == "" && from != own {
		return s.mailFrom(ctx, own, n)
	}
	return err
}

func (s destination) mailFrom(ctx context.Context, from string, n Notice) error {
	m, err := s.message(from, n)
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	err = s.submit(ctx, m, plainOrLogin)
	if errors.Is(err, errNoPlainAuth) {
		err = s.submit(ctx, m, anyMechanism)
	}
	refusal, answered := errors.AsType[*mail.SendError](err)
	switch {
	case err == nil || m.IsDelivered():
		return nil
	case answered && refusal.ErrorCode() >= 500:
		return fmt.Errorf("%w: %w", errRefused, err)
	case answered || strings.Contains(err.Error(), "AUTH"):
		return retryAfterError{err, mailRetryDelay}
	}
	return err
}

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

// submit sends a message over a new connection. It dials the connection itself, because the library leaves connections
// open after some errors, and because the name for EHLO depends on the local address.
//
// A password is sent only over verified TLS. Without a password, TLS is opportunistic, as between mail servers
// (RFC 7435), because the certificate of a local relay is usually self-signed.
func (s destination) submit(ctx context.Context, m *mail.Msg, login loginMethod) error {
	u, err := url.Parse(s.URL)
	if err != nil {
		return errors.New("the URL of the mail server is invalid") // err would repeat the password
	}
	trust, err := s.tls()
	if err != nil {
		return err
	}
	trust = cmp.Or(trust, &tls.Config{})
	trust.ServerName = u.Hostname()
	port, options := "587", []mail.Option{mail.WithTLSConfig(trust), mail.WithTLSPolicy(mail.TLSMandatory)}
	switch {
	case u.Scheme == "smtps":
		port, options = "465", append(options, mail.WithSSL())
	case u.User == nil:
		port = "25"
		if s.CAFile == "" {
			trust.InsecureSkipVerify = true
			options = append(options, mail.WithTLSPolicy(mail.TLSOpportunistic))
		}
	}
	if u.User != nil {
		password, _ := u.User.Password()
		if s.TokenFile != "" {
			if password, err = s.token(); err != nil {
				return err
			}
		}
		options = append(options, login(u.User.Username(), password)...)
	}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	session := conn
	if u.Scheme == "smtps" {
		session = tls.Client(conn, trust)
	}
	hostname, _ := os.Hostname() // without one, the address is used
	options = append(options,
		mail.WithHELO(heloName(hostname, conn.LocalAddr())),
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return session, nil }),
	)
	c, err := mail.NewClient(u.Hostname(), options...)
	if err != nil {
		return err
	}
	return c.DialAndSendWithContext(ctx, m)
}

// heloName returns the name for EHLO. RFC 5321, section 4.1.4, requires a fully qualified name or an address literal,
// and servers such as Postfix can be set to reject a bare host name.
func heloName(hostname string, local net.Addr) string {
	if strings.Contains(hostname, ".") {
		return hostname
	}
	ip := local.(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	if ip.Is6() {
		return "[IPv6:" + ip.String() + "]"
	}
	return "[" + ip.String() + "]"
}
