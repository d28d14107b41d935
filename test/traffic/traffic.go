// Package traffic generates the kinds of flows that a firewall sees, and checks every response. There are long, short
// and mostly idle TCP connections, and UDP flows. Each flow has a goroutine, which starts another flow when it ends.
// The server echoes what it receives.
package traffic

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// kind describes the behaviour of a group of flows.
type kind struct {
	network     string
	least, most float64 // the range of its duration, as fractions of Load.Life
	every       time.Duration
}

// kinds lists the kinds, which are used in turn. If every is zero, a connection sends only at its start and its end.
var kinds = []kind{
	{"tcp", 0.5, 1, time.Second},
	{"udp", 0.2, 0.5, time.Second},
	{"tcp", 0, 0.1, 300 * time.Millisecond},
	{"tcp", 0.5, 1, 0},
	{"tcp", 0.1, 0.5, time.Second},
}

const (
	patience = time.Minute // for a TCP response, because retransmissions back off
	tries    = 20
	most     = 1400 // the largest message, in bytes
)

// Load describes the traffic to generate.
type Load struct {
	Flows int           // the number of concurrent flows
	Life  time.Duration // the duration of the longest flows
	Again time.Duration // the time until an unanswered datagram is repeated
	Seed  uint64

	Dial    func(network, address string) (net.Conn, error) // nil dials from this process
	Excused func(client net.Addr) bool                      // selects flows whose failures do not count; may be nil
}

// talker is a running Load.
type talker struct {
	Load
	address string
	mu      sync.Mutex // guards counts
	counts  Counts
}

// Run generates the flows until ctx is done, and then sends a last request on each. It reports once a second.
func (l Load) Run(ctx context.Context, address string, report func(Counts)) Counts {
	t := &talker{Load: l, address: address}
	var flows sync.WaitGroup
	for i := range l.Flows {
		flows.Go(func() {
			random := rand.New(rand.NewPCG(l.Seed, uint64(i)))
			for rest(ctx, time.Duration(random.Int64N(int64(l.Life/10)))); ctx.Err() == nil; rest(ctx, time.Second) {
				t.flow(ctx, kinds[i%len(kinds)], random)
			}
		})
	}
	over := make(chan struct{})
	go func() { flows.Wait(); close(over) }()
	for {
		select {
		case <-over:
			return t.now()
		case <-time.After(time.Second):
			report(t.now())
		}
	}
}

func rest(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

func (t *talker) now() Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts.At = time.Now()
	return t.counts
}

func (t *talker) count(change func(*Counts)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.counts)
}
