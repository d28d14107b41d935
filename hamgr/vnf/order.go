package vnf

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Role is what a side does.
type Role string

// The roles.
const (
	Master Role = "master" // it serves
	Backup Role = "backup" // it has a copy of the entries, and waits
)

// DefaultLease is Order.Lease if that is 0.
const DefaultLease = 50 * time.Millisecond

// Order tells a side what to do. Whoever gives orders sees to it that each generation has one master, and raises the generation with
// every change, on both sides. When a master is lost, its successor is the backup of its last order, if that has reported Copied.
type Order struct {
	Generation uint64
	Role       Role

	// Backup is where a master's backup listens. If it is empty, the master goes on without: its output is open. So a host that has been
	// its backup must not become master any more.
	Backup string

	// Lease is for how long after the last word of its backup a master may still answer. Before it becomes master, the backup waits for
	// that. It should be several times what a packet needs to the backup and back.
	Lease time.Duration

	// Empty has a master begin without entries, whatever this side has: those of before are lost, or of no use.
	Empty bool

	// Heir has a side refuse to become master when it lacks entries of the one before.
	Heir bool
}

// Event is something that has happened on a side.
type Event string

// The events.
const (
	Serving Event = "serving" // this side is the master: the program may take over the address at which it serves
	Copied  Event = "copied"  // the backup has all entries, and can become master
	Lost    Event = "lost"    // the log has ended. If the backup had a copy, the master's output is held until the next order
	Refused Event = "refused" // the same, and Report.Err says what the backup does not take
	Fenced  Event = "fenced"  // another side serves under a newer generation: this one has stopped
	Hangs   Event = "hangs"   // a handler does not return
)

// Report is what a side tells about itself.
type Report struct {
	Generation uint64 // of the order that it is about
	Event      Event
	Err        error // why
}

type orders struct {
	order      Order              // in force; guarded by Function.mu, as is cancel
	cancel     context.CancelFunc // ends what the order has begun
	led        bool               // it has been the master; guarded by Function.mu
	generation atomic.Uint64      // of order
	life       context.Context    // of the function
	close      context.CancelFunc
	watching   sync.Once
	reporting  sync.Mutex
}

// Obey has this side follow an order from now on, after the turn under way. What takes time is reported later. Repeating an order does nothing.
func (f *Function) Obey(o Order) error {
	if o.Lease == 0 {
		o.Lease = DefaultLease
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.life.Err() != nil:
		return errors.New("vnf: the function is closed")
	case o.Role != Master && o.Role != Backup:
		return fmt.Errorf("vnf: unknown role %q", o.Role)
	case o == f.order, o.Role == Backup && f.order.Role == Backup && o.Generation == f.order.Generation:
		return nil
	case o.Generation <= f.order.Generation:
		return fmt.Errorf("vnf: generation %d is outdated: the current generation is %d", o.Generation, f.order.Generation)
	case o.Role == Master && f.partial && !o.Empty:
		return errors.New("vnf: this side has an incomplete copy, and cannot serve from it; restart the program to start empty")
	case o.Role == Master && o.Heir && !f.knows():
		return errors.New("vnf: the program was restarted or never had a copy, so it lacks the previous master's entries")
	}
	f.watching.Do(func() { go f.watch() })
	f.enact(o)
	return nil
}

// enact ends what older orders have begun. The caller holds mu.
func (f *Function) enact(o Order) {
	f.cancel()
	f.leaveMaster()
	var ctx context.Context
	ctx, f.cancel = context.WithCancel(f.life)
	f.order = o
	f.generation.Store(o.Generation)
	if o.Role == Backup {
		f.stop(fmt.Errorf("%w: it is the backup", ErrNotServing))
		f.master = master{}
		return
	}
	if o.Empty {
		f.stop(fmt.Errorf("%w: it is starting without entries", ErrNotServing))
		for _, t := range f.tables {
			t.reset()
		}
	}
	wait := time.Duration(0)
	if f.followed > 0 {
		wait = f.followed + f.lease + f.lease/10 - f.out.now()
	}
	if wait <= 0 {
		f.serve()
	}
	go f.lead(ctx, o, wait)
}

func (f *Function) serve() {
	f.solo()
	f.stopped, f.backup, f.led = nil, backup{}, true
}

// knows says that this side has all entries of a master, or has been one itself. The caller holds mu.
func (f *Function) knows() bool { return !f.partial && (f.led || f.whole > 0) }

// lead carries out the order to be master, until there is another one.
func (f *Function) lead(ctx context.Context, o Order, wait time.Duration) {
	if wait > 0 { // the old master may still answer
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		f.mu.Lock()
		if ctx.Err() == nil {
			f.serve()
		}
		f.mu.Unlock()
	}
	f.goOn()
	f.report(Report{Generation: o.Generation, Event: Serving})
	if o.Backup == "" {
		return
	}
	err := f.protect(ctx, o)
	for end := time.Now().Add(patience); early(err) && ctx.Err() == nil && time.Now().Before(end); err = f.protect(ctx, o) {
		select {
		case <-time.After(patience / 100):
		case <-ctx.Done():
		}
	}
	f.report(f.unprotected(ctx, o, err))
}

// early says that the backup may be about to start, or to get its order.
func early(err error) bool {
	var r *refusal
	return errors.As(err, &r) && r.Early
}

// unprotected says why there is no backup any more. With another order that does not matter.
func (f *Function) unprotected(ctx context.Context, o Order, err error) Report {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() != nil {
		return Report{}
	}
	report := Report{o.Generation, Lost, fmt.Errorf("the backup at %s: %w", o.Backup, err)}
	if r := (*refusal)(nil); errors.As(err, &r) && !r.Early {
		report.Event = Refused
		if r.Generation > o.Generation {
			report.Event = Fenced
			f.fence(r)
		}
	}
	return report
}

// protect keeps a copy at the backup, until that is lost.
func (f *Function) protect(ctx context.Context, o Order) error {
	reach, cancel := context.WithTimeout(ctx, patience)
	c, err := f.config.Dial(reach, "tcp", o.Backup)
	cancel()
	if err != nil {
		return &refusal{Reason: err.Error(), Early: true}
	}
	l := &link{conn: c, lease: o.Lease, answers: make(chan struct{}, 1)}
	l.Context, l.end = context.WithCancelCause(ctx)
	defer l.end(nil)
	context.AfterFunc(l, func() { hangUp(c) })
	go func() { l.end(f.readAnswers(l)) }()
	if err := f.attach(l, o); err != nil {
		f.mu.Lock()
		if f.link == l && f.holds == 0 { // the copy has never been whole, so nobody else can serve
			f.solo()
		}
		f.mu.Unlock()
		f.goOn()
		return err
	}
	f.report(Report{Generation: o.Generation, Event: Copied})
	<-l.Done()
	return context.Cause(l)
}

// hangUp does not wait, as TLS does, until the other side can be told.
func hangUp(c net.Conn) {
	if over, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = over.NetConn()
	}
	c.Close()
}

// fence stops a master that has heard of a newer one. The caller holds mu.
func (f *Function) fence(why error) {
	f.cancel()
	f.stop(fmt.Errorf("%w: %w", ErrNotServing, why))
	f.master = master{}
}

// report is not for callers that hold mu.
func (f *Function) report(r Report) {
	if f.config.Report != nil && r.Event != "" {
		f.reporting.Lock()
		defer f.reporting.Unlock()
		f.config.Report(r)
	}
}

// watch notices a handler that hangs, and a backup that does.
func (f *Function) watch() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for reported := int64(0); ; {
		select {
		case <-tick.C:
		case <-f.life.Done():
			return
		}
		since := f.busy.Load()
		if since > 0 && since != reported && f.out.now()-time.Duration(since) > patience {
			reported = since
			f.report(Report{f.generation.Load(), Hangs, fmt.Errorf("a handler has not returned for %v; a turn must not block or call Do", patience)})
		}
		if !f.mu.TryLock() {
			continue
		}
		if f.link != nil && f.sent > 0 && f.out.now()-f.sentAt > patience {
			f.link.end(fmt.Errorf("it has acknowledged nothing for %v", patience))
		}
		f.mu.Unlock()
	}
}

// Close ends this side. Callers of Do get an error.
func (f *Function) Close() {
	f.close()
	if f.config.Listener != nil {
		f.config.Listener.Close()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leaveMaster()
	f.stop(fmt.Errorf("%w: it is closed", ErrNotServing))
}
