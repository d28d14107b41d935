package chaos

import (
	"context"
	"net/url"
	"sync"
	"time"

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
	return Counts{
		Answers: c.Answers - d.Answers,
		Lost:    c.Lost - d.Lost,
		Broken:  c.Broken - d.Broken,
		Calm:    c.Calm - d.Calm,
	}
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
