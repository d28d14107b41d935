package alarm

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/wneessen/go-mail"
)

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
