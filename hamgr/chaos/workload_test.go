package chaos

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// service is a guest's service. A test can make it hang, fail or reset connections.
type service struct {
	*httptest.Server
	mu     sync.Mutex // held while it hangs
	status int
	reset  bool
	asked  chan struct{} // one for each request
}

func serve(t *testing.T) *service {
	t.Helper()
	s := &service{status: http.StatusOK, asked: make(chan struct{}, 1<<16)}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		s.asked <- struct{}{}
		s.mu.Lock()
		status, reset := s.status, s.reset
		s.mu.Unlock()
		if reset {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err == nil {
				conn.(*net.TCPConn).SetLinger(0)
				conn.Close()
			}
			return
		}
		w.WriteHeader(status)
		io.WriteString(w, "hello")
	}))
	t.Cleanup(s.Close)
	return s
}

// after waits for n more requests.
func (s *service) after(t *testing.T, n int) {
	t.Helper()
	for range len(s.asked) + n {
		check.Receive(t, s.asked, "a request")
	}
}

func (s *service) set(status int, reset bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status, s.reset = status, reset
}

func asking(t *testing.T, url string) *workload {
	t.Helper()
	a, err := startWorkload(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// TestOutage checks that a late response counts as an outage of that length, and not as a loss.
func TestOutage(t *testing.T) {
	s := serve(t)
	a := asking(t, s.URL+"/")
	s.after(t, 20)
	a.mark(true)
	s.mu.Lock()
	s.after(t, persistentConns) // each connection is now waiting, or new
	from := time.Now()
	s.after(t, 10)
	away := time.Since(from)
	s.mu.Unlock()
	s.after(t, 20)
	seen, outage := a.mark(false)
	if seen.Lost+seen.Broken+seen.Calm > 0 || seen.Answers == 0 || outage < away {
		t.Errorf("got %+v and an outage of %v, want no losses and at least %v", seen, outage, away)
	}
	if counts := a.stop(); counts.Lost+counts.Broken+counts.Calm > 0 {
		t.Errorf("got %+v, want no losses", counts)
	}
}

// TestLosses checks that broken connections count as losses only during a fault.
func TestLosses(t *testing.T) {
	s := serve(t)
	a := asking(t, s.URL+"/")
	s.after(t, 10)
	s.set(0, true)
	s.after(t, 10)
	s.set(http.StatusOK, false)
	s.after(t, 20)
	if seen, _ := a.mark(true); seen.Calm == 0 || seen.Lost+seen.Broken > 0 {
		t.Errorf("got %+v without a fault, want only Calm errors", seen)
	}

	s.set(0, true)
	s.after(t, 10)
	s.set(http.StatusOK, false)
	s.after(t, 20)
	if seen, _ := a.mark(true); seen.Lost == 0 || seen.Broken == 0 || seen.Calm > 0 {
		t.Errorf("connections are reset: %+v", seen)
	}

	s.set(http.StatusBadGateway, false)
	s.after(t, 10)
	s.set(http.StatusOK, false)
	s.after(t, 20)
	if seen, _ := a.mark(false); seen.Lost == 0 || seen.Broken > 0 {
		t.Errorf("answers are errors: %+v", seen)
	}
	a.stop()
}

// TestHeldConnections checks that a plain TCP workload keeps idle connections open, and probes with new ones.
func TestHeldConnections(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	conns := make(chan net.Conn, 1<<10)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			conns <- c
		}
	}()

	a := asking(t, "tcp://"+l.Addr().String())
	a.mark(true)
	for range 4 * persistentConns { // the persistent connections are among the first
		check.Receive(t, conns, "a connection").Close()
	}

	for range 20 {
		check.Receive(t, conns, "a connection")
	}
	counts := a.stop()
	if counts.Broken == 0 || counts.Answers == 0 {
		t.Errorf("got %+v, want both broken connections and responses", counts)
	}
}

// TestNobodyAnswers checks that nothing is counted for a service that never responds.
func TestNobodyAnswers(t *testing.T) {
	s := serve(t)
	s.Close()
	if _, err := startWorkload(t.Context(), s.URL+"/"); err == nil {
		t.Error("it asks a service that is not there")
	}
	if _, err := startWorkload(t.Context(), "ftp://127.0.0.1/"); err == nil {
		t.Error("it asks over FTP")
	}
}
