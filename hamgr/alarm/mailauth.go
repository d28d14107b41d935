package alarm

import (
	"errors"
	"slices"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"
)

// loginMethod returns the options with which a mail client logs in.
type loginMethod func(user, password string) []mail.Option

// errNoPlainAuth means that the server offers neither PLAIN nor LOGIN.
var errNoPlainAuth = errors.New("the server offers neither AUTH PLAIN nor AUTH LOGIN")

// plainOrLogin is tried first. Many servers advertise SCRAM or CRAM-MD5 although their password store can only check
// plain passwords, and the connection is verified TLS in any case.
func plainOrLogin(user, password string) []mail.Option {
	return []mail.Option{mail.WithSMTPAuthCustom(&plainAuth{user: user, password: password})}
}

// anyMechanism lets the library choose among the mechanisms that the server offers.
func anyMechanism(user, password string) []mail.Option {
	return []mail.Option{
		mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover), mail.WithUsername(user), mail.WithPassword(password),
	}
}

// plainAuth is an smtp.Auth that uses PLAIN if the server offers it, and LOGIN otherwise.
type plainAuth struct {
	smtp.Auth      // chosen by Start
	user, password string
}

// Start implements smtp.Auth.
func (a *plainAuth) Start(server *smtp.ServerInfo) (string, []byte, error) {
	switch {
	case slices.Contains(server.Auth, "PLAIN"):
		a.Auth = smtp.PlainAuth("", a.user, a.password, server.Name, false)
	case slices.Contains(server.Auth, "LOGIN"):
		a.Auth = smtp.LoginAuth(a.user, a.password, server.Name, false)
	default:
		return "", nil, errNoPlainAuth
	}
	return a.Auth.Start(server)
}
