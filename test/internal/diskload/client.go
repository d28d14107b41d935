package diskload

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// The protocol, which guest.c describes.
const (
	verbPing = iota
	verbStart
	verbSetLimit
	verbLatencies

	latencyClasses = 256
)

type command struct {
	Verb, Sequence uint32

	First                                       uint64
	ID, Disk, Type, Size, Stride, Blocks, Depth uint32
	Flush, Random, Interval, Limit              uint32
}

type report struct {
	Sequence, ID, Running, Completed, Errors, Confirmed uint32
	Elapsed                                             uint64
}

// repeatAfter is when the client sends a command again, because it or its report may be lost.
const repeatAfter = 200 * time.Millisecond

// ErrRebooted means that the guest has booted again during a load, as it does after a failover in restart mode.
var ErrRebooted = errors.New("the guest has rebooted")

// Client sends commands to one guest. It runs one load or one wait at a time.
type Client struct {
	conn     net.Conn
	sequence uint32
	buffer   [2048]byte
}

// NewClient returns a client that uses a UDP connection to Guest.Address.
func NewClient(conn net.Conn) *Client { return &Client{conn: conn} }

// Close closes the connection.
func (c *Client) Close() error { return c.conn.Close() }

// Await waits until the guest responds.
func (c *Client) Await(ctx context.Context) error {
	_, _, err := c.ask(ctx, command{Verb: verbPing}, 20*time.Millisecond)
	return err
}

// send returns the sequence number that it has given a command. A failure is like a lost packet.
func (c *Client) send(cmd command) uint32 {
	c.sequence++
	cmd.Sequence = c.sequence
	packet, _ := binary.Append(nil, binary.LittleEndian, cmd)
	_, _ = c.conn.Write(packet)
	return cmd.Sequence
}

// receive returns the next report and the data that follows it, if one arrives before the deadline.
func (c *Client) receive(deadline time.Time) (r report, rest []byte, ok bool) {
	c.conn.SetReadDeadline(deadline)
	n, err := c.conn.Read(c.buffer[:])
	if err != nil {
		time.Sleep(min(time.Until(deadline), time.Millisecond)) // The guest is unreachable.
		return r, nil, false
	}
	size, err := binary.Decode(c.buffer[:n], binary.LittleEndian, &r)
	return r, c.buffer[size:n], err == nil
}

// ask repeats a command until the guest has answered it.
func (c *Client) ask(ctx context.Context, cmd command, every time.Duration) (report, []byte, error) {
	for first := c.sequence + 1; ctx.Err() == nil; {
		c.send(cmd)
		for deadline := time.Now().Add(every); time.Now().Before(deadline); {
			if r, rest, ok := c.receive(deadline); ok && r.Sequence >= first {
				return r, bytes.Clone(rest), nil
			}
		}
	}
	return report{}, nil, fmt.Errorf("wait for the guest at %s: %w", c.conn.RemoteAddr(), context.Cause(ctx))
}

// Run runs a load until it ends. It is Start followed by Wait.
func (c *Client) Run(ctx context.Context, l Load) (Result, error) { return c.Start(ctx, l).Wait() }

// Run is a load in progress.
type Run struct {
	client   *Client
	stopping atomic.Bool
	done     chan struct{}
	err      error

	mu     sync.Mutex // guards result, which only the run's goroutine changes
	result Result

	began, heard time.Time
	started      bool                 // the guest has reported on this load
	first        uint32               // the sequence number of the first command
	pings        map[uint32]time.Time // when each unanswered ping was sent
}

// Start begins a load. The client follows it through any outage, until the load ends, the guest reboots or ctx ends.
// In the last case, the guest may continue the load, and then accepts no other.
func (c *Client) Start(ctx context.Context, l Load) *Run {
	now := time.Now()
	r := &Run{
		client: c, done: make(chan struct{}), began: now, heard: now, first: c.sequence + 1,
		pings: map[uint32]time.Time{},
	}
	r.result.id = 1 + rand.Uint32N(math.MaxUint32)
	r.result.Load, r.err = l.withDefaults()
	go func() {
		defer close(r.done)
		if r.err == nil {
			r.err = r.run(ctx)
		}
	}()
	return r
}

// Wait waits for the end of the load. It returns what the client has heard even with an error, such as ErrRebooted. A
// failed request is an error.
func (r *Run) Wait() (Result, error) {
	<-r.done
	return r.Progress(), r.err
}

// Stop lets the guest finish the requests in flight, and returns the result of Wait.
func (r *Run) Stop() (Result, error) {
	r.stopping.Store(true)
	return r.Wait()
}

// Progress returns what the client has heard so far.
func (r *Run) Progress() Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.result
}

func (r *Run) run(ctx context.Context) error {
	follow := r.saturate
	if r.result.Load.RoundTrip {
		follow = r.roundTrips
	}
	if err := follow(ctx); err != nil {
		return err
	}

	last, latencies, err := r.client.ask(ctx, command{Verb: verbLatencies}, repeatAfter)
	if err != nil {
		return err
	}
	if last.ID != r.result.id {
		return ErrRebooted
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, err := binary.Decode(latencies, binary.LittleEndian, &r.result.latencies); err != nil {
		return fmt.Errorf("decode the guest's latencies: %w", err)
	}
	if r.result.Errors > 0 {
		return fmt.Errorf("%d of the guest's %d requests have failed", r.result.Errors, r.result.Completed)
	}
	return nil
}

// over reports whether the load should start no further request.
func (r *Run) over() bool {
	l := r.result.Load
	return r.stopping.Load() || l.Duration > 0 && time.Since(r.began) >= l.Duration
}

// setLimit allows the guest to start the requests below a number. It returns the command's sequence number.
func (r *Run) setLimit(limit uint32) uint32 {
	l := r.result.Load
	cmd := command{
		Verb: verbSetLimit, ID: r.result.id, Limit: limit, Disk: uint32(l.Disk), Type: virtioTypes[l.Op],
		First: uint64(l.Offset / sectorSize), Size: uint32(l.Size), Stride: uint32(l.Stride / sectorSize),
		Blocks: l.blocks(), Depth: uint32(l.Depth),
	}
	if !r.started {
		cmd.Verb = verbStart
	}
	if l.Flush {
		cmd.Flush = 1
	}
	if !l.Sequential {
		cmd.Random = 1
	}
	if l.Rate > 0 && !l.RoundTrip {
		cmd.Interval = uint32(time.Second / tick / time.Duration(l.Rate))
	}
	return r.client.send(cmd)
}

// saturate lets the guest run the load on its own, and pings it meanwhile.
func (r *Run) saturate(ctx context.Context) error {
	l := r.result.Load
	limit := uint32(math.MaxUint32)
	if l.Requests > 0 {
		limit = uint32(l.Requests)
	}
	var nextCommand time.Time
	nextPing := r.began.Add(l.PingEvery / 2)
	for ctx.Err() == nil {
		now := time.Now()
		if limit > 0 && r.started && r.over() {
			limit, nextCommand = 0, now
		}
		if !now.Before(nextCommand) {
			if !r.started || limit == 0 {
				r.setLimit(limit)
			}
			nextCommand = now.Add(repeatAfter)
		}
		if !now.Before(nextPing) {
			sequence := r.client.send(command{Verb: verbPing})
			if limit > 0 { // A later ping would not compete with the full load.
				r.pings[sequence] = now
			}
			nextPing = now.Add(l.PingEvery)
		}

		deadline := nextPing
		if end := r.began.Add(l.Duration); end.After(now) && end.Before(deadline) {
			deadline = end
		}
		if idle, err := r.listen(deadline); idle || err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// roundTrips allows one request after another, and times each until the guest's report.
func (r *Run) roundTrips(ctx context.Context) error {
	l := r.result.Load
	for n := 1; n == 1 || !r.over() && (l.Requests == 0 || n <= l.Requests); n++ {
		sent := time.Now()
		for repeat := sent; r.result.Completed < n; {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if now := time.Now(); !now.Before(repeat) {
				r.setLimit(uint32(n))
				repeat = now.Add(repeatAfter)
			}
			if _, err := r.listen(repeat); err != nil {
				return err
			}
		}
		r.mu.Lock()
		r.result.Replies = append(r.result.Replies, time.Since(sent))
		r.mu.Unlock()
		if l.Rate > 0 {
			time.Sleep(time.Until(sent.Add(time.Second / time.Duration(l.Rate))))
		}
	}
	return nil
}

// listen records the next report, if one arrives before the deadline. It returns whether the guest has reached the
// load's limit.
func (r *Run) listen(deadline time.Time) (idle bool, err error) {
	report, _, ok := r.client.receive(deadline)
	if !ok || report.Sequence < r.first {
		return false, nil
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.Silence, r.heard = max(r.result.Silence, now.Sub(r.heard)), now

	sent, pinged := r.pings[report.Sequence]
	delete(r.pings, report.Sequence)
	switch {
	case report.ID == r.result.id:
	case r.started:
		return false, ErrRebooted
	case pinged: // The command that starts the load was lost.
		return false, nil
	default:
		return false, errors.New("the guest has refused the load, because it lacks the disk or runs another load")
	}

	r.started = true
	if pinged {
		r.result.Replies = append(r.result.Replies, now.Sub(sent))
	}
	r.result.Confirmed = max(r.result.Confirmed, int(report.Confirmed))
	if int(report.Completed) >= r.result.Completed {
		r.result.Completed, r.result.Errors = int(report.Completed), int(report.Errors)
		r.result.Took, r.result.GuestTook = now.Sub(r.began), time.Duration(report.Elapsed)*tick
	}
	return report.Running == 0, nil
}
