package alarm

import (
	"encoding/pem"
	"errors"
	"io"
	"mime"
	"net"
	"net/http/httptest"
	"net/mail"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/check"
)

// mailbox is an SMTP server's side of all sessions.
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

// mailServer returns its address, and a file with its self-signed certificate if it offers STARTTLS.
func mailServer(t *testing.T, withTLS bool) (box mailbox, addr, authority string) {
	box = mailbox{make(chan *mail.Message, 10), make(chan string, 10)}
	s := smtp.NewServer(box)
	s.AllowInsecureAuth = true
	if withTLS {
		web := httptest.NewTLSServer(nil)
		web.Close()
		s.TLSConfig, authority = web.TLS, filepath.Join(t.TempDir(), "ca.pem")
		check.Must(t, os.WriteFile(authority, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600))
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check.Must(t, err)
	go s.Serve(ln)
	t.Cleanup(func() { s.Close() })
	return box, ln.Addr().String(), authority
}

func TestMail(t *testing.T) {
	n := Notice{Type: Lost, Stage: Begins, Time: time.Now(), Host: "h1", Guest: "büro\r\nBcc: other@example.org", Cause: "no heartbeat"}.identified()
	send := func(r config.Receiver) error {
		r.Type = "mail"
		return destination{Receiver: r, Cluster: "site", Node: "h2"}.deliver(t.Context(), n)
	}
	const to = "Ops <ops@example.org>, me@example.org"
	box, addr, authority := mailServer(t, true)
	check.Must(t, send(config.Receiver{URL: "smtp://" + addr, To: to})) // a relay with a self-signed certificate
	m := check.Receive(t, box.got, "a mail")
	subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
	if all, _ := m.Header.AddressList("To"); err != nil || len(all) != 2 || m.Header.Get("Bcc") != "" || !strings.HasPrefix(subject, "[site] CRITICAL: hamgr.protection.lost, büro") {
		t.Errorf("%q, %v in %v", subject, err, m.Header)
	}

	if err := send(config.Receiver{URL: "smtp://me:secret@" + addr, To: to}); err == nil || len(box.logins) > 0 {
		t.Errorf("a password for a server that is not known: %v", err)
	}
	check.Must(t, send(config.Receiver{URL: "smtp://me%40example.org:secret@" + addr, To: to, CAFile: authority}))
	if login := check.Receive(t, box.logins, "a login"); login != "me@example.org:secret" {
		t.Error(login)
	}
	if err := send(config.Receiver{URL: "smtp://me:wrong@" + addr, To: to, CAFile: authority}); !errors.As(err, new(retryAfterError)) {
		t.Errorf("a wrong password is tried again at once: %v", err)
	}
	if err := send(config.Receiver{URL: "smtp://" + addr, To: "nobody@example.org"}); !errors.Is(err, errRefused) {
		t.Errorf("an unknown address: %v", err)
	}

	box, addr, _ = mailServer(t, false)
	if err := send(config.Receiver{URL: "smtp://me:secret@" + addr, To: to}); err == nil || len(box.logins) > 0 {
		t.Errorf("a password without TLS: %v", err)
	}
	check.Must(t, send(config.Receiver{URL: "smtp://" + addr, To: to}))
	check.Receive(t, box.got, "a mail without TLS")
}
