package alarm

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

const patience = 20 * time.Second

// news signals a delivered notice, a log message or a committed command.
var news = strict.NewNews()

// logs is a log buffer that is safe for concurrent use.
type logs struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logs) Write(p []byte) (int, error) {
	defer news.Tell()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logs) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// hasty shortens the retry intervals.
func hasty(s *sender) {
	s.firstWait, s.maxWait, s.patience = time.Millisecond, 4*time.Millisecond, 10*time.Millisecond
	s.gatherFor = time.Millisecond
}

// all returns receivers that subscribe to every event.
type all []*sender

func (r all) Send(e core.Event) {
	if n, ok := Of(e); ok {
		for _, s := range r {
			s.add(n)
		}
	}
}

// start runs senders with short retry intervals until the test ends.
func start(t *testing.T, list ...config.Receiver) (all, *logs) {
	l := &logs{}
	a := New(config.Config{Alarms: list, Cluster: "prod", Node: "h3"}, nil, nil, slog.New(slog.NewTextHandler(l, nil)))
	a.tune = hasty
	r := a.senders()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	down, _ := Of(hostDown())
	for _, s := range r {
		s.lasting = func() []Notice { return []Notice{down} }
		wg.Go(func() { s.run(ctx) })
	}
	t.Cleanup(func() { cancel(); wg.Wait() })
	return r, l
}

// file writes a temporary file and returns its path.
func file(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func hostDown() core.Event {
	e := event(core.FailOver, "no heartbeat from h1\nfor 253ms")
	e.HostDown = true
	return e
}

// matches reports whether the text contains all words.
func matches(text, words string) bool {
	for word := range strings.FieldsSeq(words) {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// TestPerHost checks that a host's Vitrage alarm is cleared only when its last affected guest has recovered.
func TestPerHost(t *testing.T) {
	s := newSender(destination{Receiver: config.Receiver{Type: "vitrage", URL: "http://x"}},
		slog.New(slog.DiscardHandler))
	l := &leader{senders: []*sender{s}, active: map[string]Notice{}, aliveSince: map[string]time.Time{}}
	s.lasting = l.lasting
	tell := func(kind core.Kind, guest, host string) (sent []string) {
		e := event(kind, "")
		e.Domain, e.Node = guest, host
		n, _ := Of(e)
		l.dispatch(n)
		for _, n := range s.queue.waiting() {
			if s.queue.done(n); !s.shared(n) {
				sent = append(sent, string(n.Stage)+" "+n.Host)
			}
		}
		return sent
	}

	for i, c := range []struct {
		kind        core.Kind
		guest, host string
		want        string
	}{
		{core.Degraded, "web1", "h1", "[begins h1]"}, {core.Degraded, "web2", "h1", "[begins h1]"},
		{core.FullyProtected, "web1", "h1", "[]"}, {core.Degraded, "web2", "h2", "[ends h1 begins h2]"},
		{core.FullyProtected, "web2", "h2", "[ends h2]"},
	} {
		if got := fmt.Sprint(tell(c.kind, c.guest, c.host)); got != c.want {
			t.Errorf("step %d: %s, want %s", i, got, c.want)
		}
	}
}

// TestAnswers covers receivers that redirect a request or ask for a retry.
func TestAnswers(t *testing.T) {
	var list []string
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		list = append(list, r.URL.String()+" "+user+" "+password)
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, "https://me:secret@chat.example.com/secret", http.StatusMovedPermanently)
		case "/busy":
			w.Header().Set("Retry-After", "28")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer srv.Close()

	host := strings.TrimPrefix(srv.URL, "http://")
	for _, c := range []struct {
		receiver   config.Receiver
		asked, err string
	}{
		{config.Receiver{Type: "chat", URL: srv.URL + "/moved"}, "/moved  ",
			"the receiver responded with 301 Moved Permanently and redirects to https://chat.example.com"},
		{config.Receiver{Type: "chat", URL: srv.URL + "/busy"}, "/busy  ",
			"the receiver responded with 429 Too Many Requests"},
		// a path that the user has configured is kept
		{config.Receiver{Type: "webhook", URL: srv.URL + "/hooks/x/?a=b"}, "/hooks/x/?a=b  ", ""},
		{config.Receiver{Type: "webhook", URL: srv.URL + "/hooks/"}, "/hooks/  ", ""},
		{config.Receiver{Type: "alertmanager", URL: srv.URL + "/proxy/"}, "/proxy/api/v2/alerts  ", ""},
		{config.Receiver{Type: "alertmanager", URL: srv.URL + "/proxy/api/v2/alerts"}, "/proxy/api/v2/alerts  ", ""},
		{config.Receiver{Type: "chat", URL: "http://me:pass%2Fword@" + host + "/moved"}, "/moved me pass/word",
			"the receiver responded with 301"},
		{config.Receiver{Type: "chat", URL: "http://me@" + host + "/x", TokenFile: file(t, "word\n")},
			"/x me word", ""},
	} {
		s := newSender(destination{Receiver: c.receiver}, slog.New(slog.DiscardHandler))
		err := s.try(t.Context(), Notice{Type: Test})
		got := list[len(list)-1]
		if got != c.asked || err == nil && c.err != "" ||
			err != nil && (c.err == "" || !strings.HasPrefix(err.Error(), c.err)) {
			t.Errorf("%s: got the request %q and %v, want %q and %q", c.receiver.URL, got, err, c.asked, c.err)
		}
		busy, ok := errors.AsType[retryAfterError](err)
		if ok != strings.HasSuffix(c.receiver.URL, "busy") || ok && busy.wait != 28*time.Second {
			t.Errorf("%s is left alone for %v", c.receiver.URL, busy.wait)
		}
		if strings.Contains(s.Name()+s.key(), "me") ||
			s.key() != (destination{Receiver: config.Receiver{Type: c.receiver.Type,
				URL: strings.NewReplacer("me:pass%2Fword@", "", "me@", "").Replace(c.receiver.URL)}}).key() {
			t.Errorf("got a key for %s that depends on its credentials, want one that does not", s.Name())
		}
	}
}

// TestAway checks that a receiver that is down or not yet set up gets all notices later, in order, without delaying the
// others.
func TestAway(t *testing.T) {
	slow, quick := strict.New("webhook"), strict.New("webhook")
	slow.SetAway(http.StatusServiceUnavailable)
	a, b := httptest.NewServer(news.Of(slow)), httptest.NewServer(news.Of(quick))
	defer a.Close()
	defer b.Close()
	r, l := start(t, config.Receiver{Type: "webhook", URL: a.URL + "/"}, config.Receiver{Type: "webhook", URL: b.URL})
	r.Send(event(core.GoSolo, "first"))
	r.Send(event(core.GoSolo, "second"))
	news.Await(t, "the quick one is told", func() bool { return len(quick.Taken()) == 2 })
	for _, status := range []int{http.StatusUnauthorized, http.StatusNotFound, http.StatusTooManyRequests} {
		slow.SetAway(status)
		news.Await(t, "it is said", func() bool { return strings.Contains(l.String(), "its alarms are queued") })
	}
	slow.SetAway(0)
	news.Await(t, "the slow one is told", func() bool { return len(slow.Taken()) == 2 })
	if got := slow.Taken(); got[0]["cause"] != "first" || got[1]["cause"] != "second" {
		t.Errorf("got %v, want the causes first and second", got)
	}
	news.Await(t, "that is said", func() bool { return strings.Contains(l.String(), "accepts alarms again") })
}

// TestBusy checks that a request to retry later is honoured. Some chat services block clients that ignore it.
func TestBusy(t *testing.T) {
	var asked []time.Time
	srv := httptest.NewServer(news.Of(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked = append(asked, time.Now()); len(asked) == 1 {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})))
	defer srv.Close()
	s := newSender(destination{Receiver: config.Receiver{Type: "chat", URL: srv.URL}}, slog.New(slog.DiscardHandler))
	hasty(s)
	s.tell(t.Context(), Notice{Type: Test})
	if len(asked) != 2 || asked[1].Sub(asked[0]) < time.Second {
		t.Errorf("it was asked at %v", asked)
	}
}

// TestRefused checks that an alarm that a receiver always rejects does not block the following ones.
func TestRefused(t *testing.T) {
	for _, status := range []int{http.StatusBadRequest, http.StatusInternalServerError} {
		var got logs
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if strings.Contains(string(body), "first") {
				w.WriteHeader(status)
				return
			}
			got.Write(body)
		}))
		defer srv.Close()
		r, l := start(t, config.Receiver{Type: "doctor", URL: srv.URL})
		r.Send(event(core.GoSolo, "first"))
		r.Send(event(core.GoSolo, "second"))
		news.Await(t, "the second", func() bool { return strings.Contains(got.String(), "second") })
		if !strings.Contains(l.String(), fmt.Sprint(status)) {
			t.Errorf("got the log %q, want status %v in it", l, status)
		}
	}
}

// TestSecrets checks that a token is read from its file, even if that is created later, and is sent only to its
// receiver. Neither the token nor the URL's path is logged.
func TestSecrets(t *testing.T) {
	var elsewhere logs
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		fmt.Fprint(&elsewhere, r.Header)
	}))
	defer other.Close()
	tokens := make(chan string, 100)
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens <- r.Header.Get("Authorization")
		http.Redirect(w, r, other.URL, http.StatusTemporaryRedirect)
	}))
	defer srv.Close()

	ca := file(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw})))
	path := filepath.Join(t.TempDir(), "token")
	r, l := start(t, config.Receiver{Type: "webhook", URL: srv.URL + "/secret", TokenFile: path, CAFile: ca})
	r.Send(event(core.GoSolo, ""))
	news.Await(t, "the missing token is said", func() bool { return strings.Contains(l.String(), "token_file: open") })
	if err := os.WriteFile(path, []byte("abc\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := check.Receive(t, tokens, "an alarm with a token"); got != "Bearer abc" {
		t.Errorf("got %q, want Bearer abc", got)
	}

	check.Receive(t, tokens, "a second alarm")
	if elsewhere.String() != "" {
		t.Errorf("got %s at another server, want no request", elsewhere.String())
	}
	if strings.Contains(l.String(), "secret") || strings.Contains(l.String(), "abc") {
		t.Errorf("got the log %q, want no secret in it", l)
	}

	s := newSender(destination{Receiver: config.Receiver{Type: "webhook", URL: srv.URL + "/secret"}},
		slog.New(slog.DiscardHandler))
	if err := s.try(t.Context(), Notice{}); err == nil ||
		!strings.Contains(err.Error(), x509.UnknownAuthorityError{}.Error()) ||
		strings.Contains(err.Error(), "secret") {
		t.Errorf("a certificate that nobody trusts: %v", err)
	}
}

var rfc5424 = regexp.MustCompile(`^(?:(\d+) )?(<26>1 2026-01-02T11:00:00\.000005Z h3 hamgr - compute\.host\.down - compute\.host\.down, web1 on h1: no heartbeat from h1 for 253ms)$`)

// TestTooMany checks that a full queue drops resolved alarms and reports that, but keeps the latest notice of each
// alarm.
func TestTooMany(t *testing.T) {
	l := &logs{}
	s := newSender(destination{}, slog.New(slog.NewTextHandler(l, nil))) // never started
	add := func(kind core.Kind, domain string) {
		e := event(kind, "x")
		e.Domain = domain
		n, _ := Of(e)
		s.add(n)
	}
	add(core.Degraded, "web2")
	for range queueLength / 2 {
		add(core.GoSolo, "web1")
		add(core.Synced, "web1")
	}
	var got []string
	for _, n := range s.queue.waiting() {
		got = append(got, n.ID+" "+string(n.Stage))
	}
	if fmt.Sprint(got) != "[hamgr.protection.degraded/web2 begins hamgr.protection.solo/web1 ends]" ||
		!strings.Contains(l.String(), fmt.Sprint("dropped=", queueLength-1)) {
		t.Errorf("got %v and the log %s, want the last notice of each alarm and the number of the others", got, l)
	}
}

var noon = time.Date(2026, 1, 2, 12, 0, 0, 5000, time.FixedZone("", 3600))

func event(kind core.Kind, cause string) core.Event {
	return core.Event{Index: 7, Time: noon, Kind: kind, Domain: "web1", Node: "h1", Target: "h2", Generation: 3, Cause: cause}
}

// TestFrom checks that the inspector learns of a failed host from the event's fields, regardless of the wording of its
// cause.
func TestFrom(t *testing.T) {
	down := event(core.FailOver, "any words")
	down.HostDown = true
	if a, ok := From(down); !ok || a.Type != HostDown || a.Details["status"] != "down" || a.Details["severity"] != "CRITICAL" {
		t.Errorf("got %+v, want a critical alarm that the host is down", a)
	}

	a, ok := From(event(core.GoSolo, "no heartbeat from h2"))
	want := map[string]string{"hostname": "h1", "status": "down", "severity": "MAJOR", "monitor": "hamgr",
		"monitor_event_id": "hamgr-7", "domain": "web1", "target": "h2", "generation": "3",
		"cause": "no heartbeat from h2"}
	if !ok || a.Type != Solo || !maps.Equal(a.Details, want) || a.Time != "2026-01-02T11:00:00.000005" {
		t.Errorf("got %+v, want a solo alarm with the event's time and the details %v", a, want)
	}

	for kind := range forms {
		if a, ok := From(event(kind, "")); ok && a.Type == HostDown {
			t.Errorf("%s takes the host out of service: Doctor does not read the status", kind)
		}
	}

	off := event(core.Unprotect, "the guest was shut down")
	if a, ok = From(event(core.ShutDown, "")); !ok || a.Type != Ended {
		t.Errorf("got %+v for a shutdown, want the type Ended", a)
	}
	off.GuestEnded = true
	if a, ok = From(off); !ok || a.Type != Ended || a.Details["severity"] != "MINOR" {
		t.Errorf("nobody has ordered the end of this protection: %+v", a)
	}

	for _, k := range []core.Kind{core.RegisterNode, core.Protect, core.Unprotect, core.Assign, core.Restored} {
		if _, ok := From(event(k, "x")); ok {
			t.Errorf("got an alarm for %s, want none", k)
		}
	}
}
