// Package traffic generates the kinds of flows that a firewall sees, and checks every response. There are long, short
// and mostly idle TCP connections, and UDP flows. Each flow has a goroutine, which starts another flow when it ends.
// The server echoes what it receives.
package traffic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// Counts holds the counters of a load.
type Counts struct {
	At         time.Time `json:"at"`
	Open       int       `json:"open"`       // flows that are open now
	Made       int       `json:"made"`       // flows that were started
	Broken     int       `json:"broken"`     // connections that closed early, or had a wrong or missing response
	NotMade    int       `json:"not_made"`   // connections that could not be established
	Unanswered int       `json:"unanswered"` // datagrams without a response after all retries
	Resent     int       `json:"resent"`     // datagrams that were sent again
	SlowestMS  float64   `json:"slowest_ms"` // the slowest response
	Why        string    `json:"why,omitempty"`
}

// Lost returns the number of failures that clients have seen.
func (c Counts) Lost() int { return c.Broken + c.NotMade + c.Unanswered }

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

// Dial is like net.Dial, but its connections send nothing while the client is idle.
func Dial(network, address string) (net.Conn, error) {
	d := net.Dialer{Timeout: patience, KeepAlive: -1}
	return d.Dial(network, address)
}

// flow runs one flow for its duration, or until it fails.
func (t *talker) flow(ctx context.Context, k kind, random *rand.Rand) {
	life := time.Duration((k.least + (k.most-k.least)*random.Float64()) * float64(t.Life))
	dial := t.Dial
	if dial == nil {
		dial = Dial
	}
	conn, err := dial(k.network, t.address)
	if err != nil {
		t.count(func(c *Counts) { c.NotMade++; c.Why = err.Error() })
		return
	}
	defer conn.Close()
	t.count(func(c *Counts) { c.Made++; c.Open++ })
	defer t.count(func(c *Counts) { c.Open-- })
	ask := t.ask
	if k.network == "udp" {
		ask = t.send
	}
	every := k.every
	if every == 0 {
		every = life
	}
	for end, first := time.Now().Add(life), true; ; first = false {
		last := ctx.Err() != nil || !time.Now().Before(end)
		if !ask(conn, message(random, first)) || last {
			return
		}
		rest(ctx, every)
	}
}

// message returns a message of random length and content. Its first byte is 0 unless it starts a flow, so a firewall
// can tell whether it should know a datagram's flow.
func message(random *rand.Rand, first bool) []byte {
	b := make([]byte, 16+random.IntN(most-16))
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	if b[0] = 0; first {
		b[0] = 1
	}
	return b
}

// wrong counts a flow's failure.
func (t *talker) wrong(conn net.Conn, err error, count *int) {
	if err == nil || t.Excused != nil && t.Excused(conn.LocalAddr()) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	*count++
	t.counts.Why = fmt.Sprintf("%s %s: %v", conn.LocalAddr().Network(), conn.LocalAddr(), err)
}

// ask sends a message on a connection, and reports whether it was echoed.
func (t *talker) ask(conn net.Conn, sent []byte) bool {
	got, from := make([]byte, most), time.Now()
	conn.SetDeadline(from.Add(patience))
	_, err := conn.Write(sent)
	if err == nil {
		_, err = io.ReadFull(conn, got[:len(sent)])
	}
	if err == nil && !bytes.Equal(got[:len(sent)], sent) {
		err = errors.New("the answer is another one")
	}
	t.count(func(c *Counts) { c.SlowestMS = max(c.SlowestMS, float64(time.Since(from).Microseconds())/1000) })
	t.wrong(conn, err, &t.counts.Broken)
	return err == nil
}

// send is like ask for datagrams, which can be lost.
func (t *talker) send(conn net.Conn, sent []byte) bool {
	got := make([]byte, most)
	for try := range tries {
		limit := time.Now().Add(t.Again)
		conn.SetDeadline(limit)
		_, err := conn.Write(sent)
		for err == nil { // A late response belongs to an earlier datagram.
			var n int
			if n, err = conn.Read(got); err == nil && bytes.Equal(got[:n], sent) {
				return true
			}
		}
		time.Sleep(time.Until(limit)) // The network may report a refusal immediately.
		if try == tries-1 {
			t.wrong(conn, err, &t.counts.Unanswered)
		} else {
			t.count(func(c *Counts) { c.Resent++ })
		}
	}
	return false
}
