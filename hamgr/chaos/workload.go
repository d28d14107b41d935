package chaos

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/probe"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	persistentConns = 4                      // the number of connections that stay open
	requestInterval = 20 * time.Millisecond  // between two requests on a persistent connection
	connectInterval = 50 * time.Millisecond  // between two new connections
	maxPendingConns = 64                     // new connections that may wait for a response at the same time
	retryDelay      = 100 * time.Millisecond // after a failed connection attempt
	maxIdle         = 5 * time.Second        // between faults, an idle connection is replaced at this age
	maxBody         = 64 << 10               // bytes that are read of a response
)

// responseTimeout is how long a request waits, which is enough for at least six TCP retransmissions. Tests shorten it.
var responseTimeout = 30 * time.Second

// Counts summarizes what the clients of a guest observed.
type Counts struct {
	Answers uint64 `json:"answers"`
	Lost    uint64 `json:"lost"`   // requests that timed out or returned an error during a fault
	Broken  uint64 `json:"broken"` // connections that the guest reset or closed during a fault
	Calm    uint64 `json:"calm"`   // lost requests and broken connections between faults
}

func (c Counts) minus(d Counts) Counts {
	return Counts{c.Answers - d.Answers, c.Lost - d.Lost, c.Broken - d.Broken, c.Calm - d.Calm}
}

// workload simulates the clients of a guest's service, with both persistent and new connections. It runs until stop.
type workload struct {
	url *url.URL

	mu      sync.Mutex // guards the fields in this group
	counts  Counts
	failing bool          // a fault is active
	last    time.Time     // of the last response
	gap     time.Duration // the longest time without a response since the last mark
	before  Counts        // the counts at the last mark

	ctx     context.Context // cancelled by stop
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// startWorkload verifies that the service responds, and starts sending requests to it.
func startWorkload(ctx context.Context, target string) (*workload, error) {
	t, err := probe.Parse(target)
	if err != nil {
		return nil, err
	}
	try, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := t.Try(try); err != nil {
		return nil, err
	}
	w := &workload{last: time.Now()}
	w.ctx, w.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if w.url, err = url.Parse(target); err != nil {
		return nil, err
	}
	for range persistentConns {
		w.running.Go(w.runPersistent)
	}
	w.running.Go(w.runNewClients)
	return w, nil
}

// stop waits until all pending requests have succeeded or failed, and returns the totals.
func (w *workload) stop() Counts {
	w.cancel()
	w.running.Wait()
	return w.counts
}

// mark records the start or the end of a fault. It returns the counts and the longest outage since the previous mark.
func (w *workload) mark(failing bool) (seen Counts, outage time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen, outage = w.counts.minus(w.before), max(w.gap, time.Since(w.last))
	w.before, w.gap, w.failing = w.counts, 0, failing
	return seen, outage
}

func (w *workload) recordResponse() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	w.gap, w.last = max(w.gap, now.Sub(w.last)), now
	w.counts.Answers++
}

func (w *workload) faultActive() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failing
}

// recordFailure counts a lost request, a broken connection, or both. It attributes them to a fault if one is active
// now, or was when the request started.
func (w *workload) recordFailure(startedInFault bool, lost, broken uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if startedInFault || w.failing {
		w.counts.Lost += lost
		w.counts.Broken += broken
		return
	}
	w.counts.Calm += max(lost, broken)
}

// pause sleeps for d, and returns false if the workload has been stopped.
func (w *workload) pause(d time.Duration) bool { return wait.Sleep(w.ctx, d) == nil }

// runPersistent keeps one connection open, and reconnects whenever it ends.
func (w *workload) runPersistent() {
	for w.pause(requestInterval) {
		failing := w.faultActive()
		conn, err := w.dial()
		if err != nil {
			w.recordFailure(failing, 1, 0)
			w.pause(retryDelay)
			continue
		}
		if w.url.Scheme == "http" {
			w.requestLoop(conn)
		} else {
			w.keepIdle(conn)
		}
		conn.Close()
	}
}

// requestLoop sends HTTP requests on a connection until it cannot be reused.
func (w *workload) requestLoop(conn net.Conn) {
	for r := bufio.NewReader(conn); w.pause(requestInterval); {
		failing := w.faultActive()
		reusable, err := w.get(conn, r)
		switch {
		case errors.Is(err, errStatus):
			w.recordFailure(failing, 1, 0)
		case err != nil:
			w.recordFailure(failing, 1, 1)
			return
		default:
			w.recordResponse()
		}
		if !reusable {
			return
		}
	}
}

// keepIdle watches a connection without sending data. TCP keepalives, once a second, detect if the guest has lost it.
func (w *workload) keepIdle(conn net.Conn) {
	for began, buffer := time.Now(), make([]byte, 4096); w.pause(0); {
		failing := w.faultActive()
		if !failing && time.Since(began) > maxIdle { // reconnect before the service closes it as idle
			return
		}
		conn.SetReadDeadline(time.Now().Add(retryDelay))
		if _, err := conn.Read(buffer); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			w.recordFailure(failing, 0, 1)
			return
		}
	}
}

// runNewClients opens a new connection for each request. It skips a request while too many are pending.
func (w *workload) runNewClients() {
	var clients errgroup.Group
	clients.SetLimit(maxPendingConns)
	for w.pause(connectInterval) {
		clients.TryGo(func() error {
			failing := w.faultActive()
			if w.requestOnce() != nil {
				w.recordFailure(failing, 1, 0)
			} else {
				w.recordResponse()
			}
			return nil
		})
	}
	_ = clients.Wait()
}

func (w *workload) requestOnce() error {
	conn, err := w.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	if w.url.Scheme == "http" {
		_, err = w.get(conn, bufio.NewReader(conn))
	}
	return err
}

func (w *workload) dial() (net.Conn, error) {
	d := net.Dialer{Timeout: responseTimeout, KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: time.Second, Interval: time.Second, Count: int(responseTimeout/time.Second) + 1,
	}}
	d.SetMultipathTCP(false)
	return d.Dial("tcp", net.JoinHostPort(w.url.Hostname(), cmp.Or(w.url.Port(), "80")))
}

// errStatus is the error for a response with an HTTP status of 400 or above.
var errStatus = errors.New("the service returned an error")

// get sends one HTTP request, and reports whether the connection can be reused.
func (w *workload) get(conn net.Conn, r *bufio.Reader) (reusable bool, err error) {
	conn.SetDeadline(time.Now().Add(responseTimeout))
	q, err := http.NewRequest(http.MethodGet, w.url.String(), nil)
	if err != nil {
		return false, err
	}
	if err := q.Write(conn); err != nil {
		return false, err
	}
	response, err := http.ReadResponse(r, q)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	n, err := io.Copy(io.Discard, io.LimitReader(response.Body, maxBody))
	if err != nil {
		return false, err
	}
	if response.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%w: %s", errStatus, response.Status)
	}
	return n < maxBody && !response.Close, err
}
