package alarm

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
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
	a := alarmsTo(config.Receiver{URL: "smtp://" + r.addr, To: "former@example.org, full@example.org, Ops <ops@example.org>"})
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
			t.Errorf("%s with %v: got %q and %d mails, want one mail", c.scheme, c.mechanisms, got[0].Problem, len(r.delivered))
		}
	}
}

func TestMailClosesConnectionWithoutTLS(t *testing.T) {
	r := newRelay(t, "plain", sasl.Plain)
	got := alarmsTo(config.Receiver{URL: "smtp://me:secret@" + r.addr, To: "ops@example.org"}).Test(t.Context(), "")
	if !strings.Contains(got[0].Problem, "STARTTLS") {
		t.Errorf("got %q, want a refusal to log in without STARTTLS", got[0].Problem)
	}
	check.Receive(t, r.closed, "the end of the session")
}

func TestHeloName(t *testing.T) {
	for _, c := range [][3]string{
		{"kvm1.example.org", "192.0.2.1", "kvm1.example.org"},
		{"kvm1", "192.0.2.1", "[192.0.2.1]"},
		{"", "2001:db8::1", "[IPv6:2001:db8::1]"},
	} {
		if got := heloName(c[0], &net.TCPAddr{IP: net.ParseIP(c[1])}); got != c[2] {
			t.Errorf("%q at %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
