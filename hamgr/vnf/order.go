package vnf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Role is the role of an instance.
type Role string

// The roles.
const (
	Master Role = "master" // serves clients
	Backup Role = "backup" // holds a copy of the entries
)

// DefaultLease is the default for Order.Lease.
const DefaultLease = 50 * time.Millisecond

// Order assigns a role to an instance. The caller must ensure that each generation has only one master, and must raise
// the generation on both instances with every change. The successor of a failed master is the backup named in its last
// order, provided that this backup has reported Copied.
type Order struct {
	Generation uint64
	Role       Role

	// Backup is the address of a master's backup. If it is empty, the master runs alone and does not hold its output. A
	// previous backup is then outdated, and must never become the master.
	Backup string

	// Lease is how long a master may keep replying after the backup's last acknowledgement. A backup waits for it to
	// expire before it becomes the master. It should be several times the network round trip.
	Lease time.Duration

	// Empty makes a master discard its entries and start empty. Use it when the previous state is lost or useless.
	Empty bool

	// Heir makes an instance refuse to become the master unless it has all entries of the previous master.
	Heir bool
}

// Event is the type of a Report.
type Event string

// The events.
const (
	Serving Event = "serving" // this instance is now the master, and the program may claim the service address
	Copied  Event = "copied"  // the backup has all entries, and can become the master
	Lost    Event = "lost"    // replication ended; after a complete copy, output is held until the next order
	Refused Event = "refused" // like Lost, because the backup rejected the log; Report.Err says why
	Fenced  Event = "fenced"  // this instance has stopped, because another serves in a newer generation
	Hangs   Event = "hangs"   // a handler has not returned
)

// Report notifies the program of an event in its instance.
type Report struct {
	Generation uint64 // the generation of the order that the event belongs to
	Event      Event
	Err        error // the cause, if the event is a failure
}

// orders holds an instance's current order, and controls its goroutines.
type orders struct {
	// Function.mu guards these three fields.
	order  Order
	cancel context.CancelFunc // stops the goroutines of the current order
	led    bool               // this instance has been the master

	generation atomic.Uint64   // order.Generation, readable while a handler hangs
	ctx        context.Context // canceled by Close
	close      context.CancelFunc
	watching   sync.Once  // starts the watchdog
	reporting  sync.Mutex // serializes calls of Config.Report
}

// Obey applies an order after the current turn. It returns without waiting for the lease or the initial sync, whose
// results are sent to Config.Report. Repeating an order has no effect.
func (f *Function) Obey(o Order) error {
	o.Lease = cmp.Or(o.Lease, DefaultLease)
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.ctx.Err() != nil:
		return errors.New("vnf: the function is closed")
	case o.Role != Master && o.Role != Backup:
		return fmt.Errorf("vnf: unknown role %q", o.Role)
	case o == f.order, o.Role == Backup && f.order.Role == Backup && o.Generation == f.order.Generation:
		return nil
	case o.Generation <= f.order.Generation:
		return fmt.Errorf("vnf: generation %d is outdated: the current generation is %d",
			o.Generation, f.order.Generation)
	case o.Role == Master && f.partial && !o.Empty:
		return errors.New("vnf: this side has an incomplete copy, and cannot serve from it; " +
			"restart the program to start empty")
	case o.Role == Master && o.Heir && !f.hasFullState():
		return errors.New("vnf: the program was restarted or never had a copy, " +
			"so it lacks the previous master's entries")
	}
	f.watching.Do(func() { go f.watch() })
	f.applyOrder(o)
	return nil
}

// applyOrder stops the work of the previous order, and starts that of o. The caller holds mu.
func (f *Function) applyOrder(o Order) {
	f.cancel()
	f.disconnectMaster()
	var ctx context.Context
	ctx, f.cancel = context.WithCancel(f.ctx)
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

	wait := time.Duration(0) // for the previous master's lease, with a margin for clock drift
	if f.lastRecordAt > 0 {
		wait = f.lastRecordAt + f.lease + f.lease/10 - f.out.now()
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

// hasFullState reports whether this instance has a complete copy, or has been the master. The caller holds mu.
func (f *Function) hasFullState() bool { return !f.partial && (f.led || f.completeGen > 0) }

// lead carries out an order to be the master, until ctx ends. It first waits for the previous master's lease.
func (f *Function) lead(ctx context.Context, o Order, wait time.Duration) {
	if wait > 0 {
		sleep(ctx, wait)
		if ctx.Err() != nil {
			return
		}
		f.mu.Lock()
		if ctx.Err() == nil {
			f.serve()
		}
		f.mu.Unlock()
	}
	f.pump()
	f.report(Report{Generation: o.Generation, Event: Serving})
	if o.Backup == "" {
		return
	}

	err := f.replicate(ctx, o)
	deadline := time.Now().Add(stallTimeout)
	for isEarly(err) && ctx.Err() == nil && time.Now().Before(deadline) {
		sleep(ctx, stallTimeout/100)
		err = f.replicate(ctx, o)
	}
	f.report(f.lossReport(ctx, o, err))
}

// isEarly reports whether err may only mean that the backup has not started, or has not received its order yet.
func isEarly(err error) bool {
	r, ok := errors.AsType[*refusal](err)
	return ok && r.Early
}

// lossReport returns the report for replication that has ended with err, and fences this instance if the backup has a
// newer generation. The report is empty if a new order ended the replication.
func (f *Function) lossReport(ctx context.Context, o Order, err error) Report {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() != nil {
		return Report{}
	}
	report := Report{o.Generation, Lost, fmt.Errorf("the backup at %s: %w", o.Backup, err)}
	if r, ok := errors.AsType[*refusal](err); ok && !r.Early {
		report.Event = Refused
		if r.Generation > o.Generation {
			report.Event = Fenced
			f.fence(r)
		}
	}
	return report
}

// replicate connects to the backup, and keeps its copy current until the connection ends. It returns the cause.
func (f *Function) replicate(ctx context.Context, o Order) error {
	reach, cancel := context.WithTimeout(ctx, stallTimeout)
	c, err := f.config.Dial(reach, "tcp", o.Backup)
	cancel()
	if err != nil {
		return &refusal{Reason: err.Error(), Early: true}
	}

	l := &link{conn: c, lease: o.Lease, acks: make(chan struct{}, 1)}
	l.Context, l.end = context.WithCancelCause(ctx)
	defer l.end(nil)
	context.AfterFunc(l, func() { closeNow(c) })
	go func() { l.end(f.readReplies(l)) }()
	if err := f.attach(l, o); err != nil {
		f.mu.Lock()
		if f.link == l && f.syncedAt == 0 { // the copy was never complete, so the backup cannot take over
			f.solo()
		}
		f.mu.Unlock()
		f.pump()
		return err
	}

	f.report(Report{Generation: o.Generation, Event: Copied})
	<-l.Done()
	return context.Cause(l)
}

// closeNow closes a connection without sending the TLS close alert, which could block.
func closeNow(c net.Conn) {
	if over, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = over.NetConn()
	}
	c.Close()
}

// fence stops a master that has learned of a newer one. The caller holds mu.
func (f *Function) fence(why error) {
	f.cancel()
	f.stop(fmt.Errorf("%w: %w", ErrNotServing, why))
	f.master = master{}
}

// report passes a non-empty report to the program. The caller must not hold mu.
func (f *Function) report(r Report) {
	if f.config.Report != nil && r.Event != "" {
		f.reporting.Lock()
		defer f.reporting.Unlock()
		f.config.Report(r)
	}
}

// watch is the watchdog. It reports a handler that hangs, and disconnects a backup that has stopped acknowledging.
func (f *Function) watch() {
	for tick, reported := time.Tick(time.Second), int64(0); ; {
		select {
		case <-tick:
		case <-f.ctx.Done():
			return
		}
		since := f.busy.Load()
		if since > 0 && since != reported && f.out.now()-time.Duration(since) > stallTimeout {
			reported = since
			err := fmt.Errorf("a handler has not returned for %v; a turn must not block or call Do", stallTimeout)
			f.report(Report{f.generation.Load(), Hangs, err})
		}
		if !f.mu.TryLock() {
			continue
		}
		if f.link != nil && f.sent > 0 && f.out.now()-f.sentAt > stallTimeout {
			f.link.end(fmt.Errorf("it has acknowledged nothing for %v", stallTimeout))
		}
		f.mu.Unlock()
	}
}

// Close stops this instance. Calls of Do that are still waiting return an error.
func (f *Function) Close() {
	f.close()
	if f.config.Listener != nil {
		f.config.Listener.Close()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disconnectMaster()
	f.stop(fmt.Errorf("%w: it is closed", ErrNotServing))
}
