package vnf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Role is the role of an instance.
type Role string

// The roles that an Order can assign.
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

// serve lets turns run, without a backup so far. The caller holds mu.
func (f *Function) serve() {
	f.goSolo()
	f.stopped, f.backup, f.led = nil, backup{}, true
}

// hasFullState reports whether this instance has a complete copy, or has been the master. The caller holds mu.
func (f *Function) hasFullState() bool { return !f.partial && (f.led || f.completeGen > 0) }

// stop makes this instance stop serving, and drops all held output.
func (f *Function) stop(why error) {
	f.stopped = why
	f.out.drop(why)
}
