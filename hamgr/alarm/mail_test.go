package alarm

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"mime"
	"net"
	"net/http/httptest"
	"net/mail"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/check"
)

// mailbox handles all sessions of a fake SMTP server.
type mailbox struct {
	got    chan *mail.Message
	logins chan string
}

func (m mailbox) NewSession(*smtp.Conn) (smtp.Session, error) { return m, nil }
func (m mailbox) Reset()                                      {}
func (m mailbox) Logout() error                               { return nil }
func (m mailbox) Mail(string, *smtp.MailOptions) error        { return nil }
func (m mailbox) AuthMechanisms() []string                    { return []string{sasl.Plain} }

func (m mailbox) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, user, password string) error {
		if m.logins <- user + ":" + password; password != "secret" {
			return smtp.ErrAuthFailed
		}
		return nil
	}), nil
}

func (m mailbox) Rcpt(to string, _ *smtp.RcptOptions) error {
	if strings.HasPrefix(to, "nobody@") {
		return &smtp.SMTPError{Code: 550, Message: "no such user"}
	}
	return nil
}

func (m mailbox) Data(r io.Reader) error {
	text, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	message, err := mail.ReadMessage(strings.NewReader(string(text)))
	m.got <- message
	return err
}

// mailServer starts an SMTP server. It returns the address, and a file with the self-signed certificate if the server
// offers STARTTLS.
func mailServer(t *testing.T, withTLS bool) (box mailbox, addr, authority string) {
	box = mailbox{make(chan *mail.Message, 10), make(chan string, 10)}
	s := smtp.NewServer(box)
	s.AllowInsecureAuth = true
	if withTLS {
		web := httptest.NewTLSServer(nil)
		web.Close()
		s.TLSConfig, authority = web.TLS, filepath.Join(t.TempDir(), "ca.pem")
		check.Must(t, os.WriteFile(authority,
			pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600))
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check.Must(t, err)
	go s.Serve(ln)
	t.Cleanup(func() { s.Close() })
	return box, ln.Addr().String(), authority
}

func TestMail(t *testing.T) {
	n := Notice{Type: Lost, Stage: Begins, Time: time.Now(), Host: "h1", Guest: "büro\r\nBcc: other@example.org",
		Cause: "no heartbeat"}.identified()
	send := func(r config.Receiver) error {
		r.Type = "mail"
		return destination{Receiver: r, Cluster: "site", Node: "h2"}.deliver(t.Context(), n)
	}
	const to = "Ops <ops@example.org>, me@example.org"
	box, addr, authority := mailServer(t, true)
	check.Must(t, send(config.Receiver{URL: "smtp://" + addr, To: to})) // a relay with a self-signed certificate
	m := check.Receive(t, box.got, "a mail")
	subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
	all, _ := m.Header.AddressList("To")
	if err != nil || len(all) != 2 || m.Header.Get("Bcc") != "" ||
		!strings.HasPrefix(subject, "[site] CRITICAL: hamgr.protection.lost, büro") {
		t.Errorf("got the subject %q, %v in %v, want a critical alarm for two recipients, without Bcc",
			subject, err, m.Header)
	}

	if err := send(config.Receiver{URL: "smtp://me:secret@" + addr, To: to}); err == nil || len(box.logins) > 0 {
		t.Errorf("a password for a server that is not known: %v", err)
	}
	check.Must(t, send(config.Receiver{URL: "smtp://me%40example.org:secret@" + addr, To: to, CAFile: authority}))
	if login := check.Receive(t, box.logins, "a login"); login != "me@example.org:secret" {
		t.Errorf("got the login %q, want me@example.org:secret", login)
	}
	if err := send(config.Receiver{URL: "smtp://me:wrong@" + addr, To: to, CAFile: authority}); !errors.As(err,
		new(retryAfterError)) {
		t.Errorf("a wrong password is tried again at once: %v", err)
	}
	if err := send(config.Receiver{URL: "smtp://" + addr, To: "nobody@example.org"}); !errors.Is(err, errRefused) {
		t.Errorf("got %v for an unknown address, want errRefused", err)
	}

	box, addr, _ = mailServer(t, false)
	if err := send(config.Receiver{URL: "smtp://me:secret@" + addr, To: to}); err == nil || len(box.logins) > 0 {
		t.Errorf("got %v for a password without TLS, want an error and no login", err)
	}
	check.Must(t, send(config.Receiver{URL: "smtp://" + addr, To: to}))
	check.Receive(t, box.got, "a mail without TLS")
}

// relay is a strict mail server. It requires a qualified name in EHLO, verifies senders, and advertises mechanisms
// that its password store cannot check.
type relay struct {
	addr, caFile string
	mechanisms   []string
	refusals     sync.Map    // SMTP status by address
	delivered    chan string // the recipient of each mail
	closed       chan bool   // one value for each session that has ended
}

// newRelay starts a relay. scheme is smtps, starttls or plain.
func newRelay(t *testing.T, scheme string, mechanisms ...string) *relay {
	r := &relay{mechanisms: mechanisms, delivered: make(chan string, 100), closed: make(chan bool, 100)}
	web := httptest.NewTLSServer(nil)
	web.Close()
	r.caFile = filepath.Join(t.TempDir(), "ca.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})
	check.Must(t, os.WriteFile(r.caFile, certificate, 0o600))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check.Must(t, err)
	r.addr = ln.Addr().String()
	s := smtp.NewServer(r)
	switch scheme {
	case "smtps":
		ln = tls.NewListener(ln, web.TLS)
	case "starttls":
		s.TLSConfig = web.TLS
	}
	go func() { _ = s.Serve(ln) }()
	t.Cleanup(func() { s.Close() })
	return r
}

func (r *relay) NewSession(c *smtp.Conn) (smtp.Session, error) {
	if !strings.Contains(c.Hostname(), ".") {
		return nil, &smtp.SMTPError{Code: 504, Message: "need a fully qualified host name"}
	}
	return &relaySession{relay: r}, nil
}

func (r *relay) verify(address string) error {
	if code, refused := r.refusals.Load(address); refused {
		return &smtp.SMTPError{Code: code.(int), Message: "mailbox unavailable"}
	}
	return nil
}

type relaySession struct {
	*relay
	to []string
}

func (s *relaySession) Reset()                   { s.to = nil }
func (s *relaySession) AuthMechanisms() []string { return s.mechanisms }

func (s *relaySession) Logout() error {
	s.closed <- true
	return nil
}

func (s *relaySession) Auth(mechanism string) (sasl.Server, error) {
	switch mechanism {
	case sasl.Plain:
		return sasl.NewPlainServer(func(_, _, _ string) error { return nil }), nil
	case sasl.Login:
		return &prompts{"Username:", "Password:"}, nil
	case "CRAM-MD5":
		if len(s.mechanisms) == 1 {
			return &prompts{"<1.2@relay>"}, nil
		}
	}
	return nil, smtp.ErrAuthFailed
}

// prompts is a SASL mechanism that accepts any responses to its challenges.
type prompts []string

func (p *prompts) Next([]byte) ([]byte, bool, error) {
	if len(*p) == 0 {
		return nil, true, nil
	}
	next := (*p)[0]
	*p = (*p)[1:]
	return []byte(next), false, nil
}

func (s *relaySession) Mail(from string, _ *smtp.MailOptions) error {
	if code, _ := s.refusals.Load(from); code == 550 {
		return s.verify(from)
	}
	return nil
}

func (s *relaySession) Rcpt(to string, _ *smtp.RcptOptions) error {
	err := s.verify(to)
	if err == nil {
		s.to = append(s.to, to)
	}
	return err
}

func (s *relaySession) Data(body io.Reader) error {
	_, err := io.Copy(io.Discard, body)
	for _, to := range s.to {
		s.delivered <- to
	}
	return err
}

func alarmsTo(r config.Receiver) *Alarms {
	r.Type = "mail"
	return New(config.Config{Node: "h1", Alarms: []config.Receiver{r}}, nil, nil, slog.New(slog.DiscardHandler))
}

// TestRefusedRecipients has one closed and one full mailbox. The closed one is also the default sender.
func TestRefusedRecipients(t *testing.T) {
	r := newRelay(t, "starttls")
	r.refusals.Store("former@example.org", 550)
	r.refusals.Store("full@example.org", 452)
	a := alarmsTo(config.Receiver{
		URL: "smtp://" + r.addr, To: "former@example.org, full@example.org, Ops <ops@example.org>",
	})
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for _, s := range a.senders() {
		for _, guest := range []string{"web", "db"} {
			s.add(Notice{Type: Lost, Stage: Begins, Time: time.Now(), Guest: guest}.identified())
		}
		wg.Go(func() { s.run(ctx) })
	}
	for range 2 {
		if got := check.Receive(t, r.delivered, "a mail"); got != "ops@example.org" {
			t.Errorf("got a mail to %s, want ops@example.org", got)
		}
	}
	failing := func() (audiences []string) {
		for _, receiver := range a.Receivers() {
			if receiver.Problem != "" {
				audiences = append(audiences, receiver.Audience)
			}
		}
		return audiences
	}
	check.Until(t, "both failures are reported", func() bool {
		return slices.Equal(failing(), []string{"mail to former@example.org", "mail to full@example.org"})
	})

	cancel()
	wg.Wait()
	r.refusals.Clear()
	a.Test(t.Context(), "repaired")
	if got := failing(); len(got) > 0 {
		t.Errorf("got failures %q after a successful test, want none", got)
	}
}
