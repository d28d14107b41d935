// Package backup is the waiting side of protections: it carries out on this host what package
// protocol decides.
//
//	backups.go        all replicas of this host, and the connections that fill them
//	standby.go        one replica, with the connection that fills it
//	memoryreplica.go  a replica with the guest's memory, from which it continues
//	diskreplica.go    a replica of its disks alone, from which it is booted
//	follow.go         changes of the guest's definition while it is protected
//	move.go           the receiving end of a live migration
//	spare.go          stale replicas, which can be booted if nothing else is left
//	disks.go          opening a replica's disks, and the choice of a resync
//	handover.go       reusing the disks that a guest has left here in a planned move
//	older.go          opening older disks for a checksum resync
//	flush.go          flushing a replica's disks, and reporting their failure
//	promotion.go      handing the disks to a guest without waiting for their device
//	retention.go      deleting copies that are superseded
//	snapshots.go      what hamgr backup reads of them
//	trial.go          a trial start that shows whether the guest can run here
//	rehearsal.go      a copy of the guest that runs from its replica, isolated
//	overlays.go       the disks of such a copy
//	failovers.go      the failover history: how long each step took
//	input.go          copies of the guest's incoming packets, kept for a failover
package backup

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
)

// Owner has the guests of this host.
type Owner interface {
	// AwaitEnded returns when the copy has ended that this host had of a guest as its primary.
	AwaitEnded(ctx context.Context, domain string) error
	// Restoring is called before a guest that is restored here hears its network. These TCP connections have ended in the last seconds.
	Restoring(o core.Protection, nics []virt.NIC, ended [][2]netip.AddrPort)
	// Restored is called when a guest runs here, behind gate if that is not nil. The cluster has to
	// hear c.
	Restored(o core.Protection, gate *bufferqdisc.Gate, c core.Command)
	// Delivered says which packets a restored guest was given.
	Delivered(domain string, s input.RecorderStats)
	// Stood says for how long a restored guest stood still.
	Stood(domain string, d time.Duration)
}

// Backups are the replicas of this host.
type Backups struct {
	node    *node.Node
	owner   Owner
	history *failoverHistory
	work    sync.WaitGroup // restores, and ends of standbys

	mu       sync.Mutex // guards all and starting; never held while waiting
	all      map[string]*standby
	starting map[string]*start // standbys that are being started
	reopened sync.Map          // by protocol.Replica, a channel that is closed if it could not be reopened
	changed  chan struct{}

	snapshots jobs.Registry[*snapshot]
	views     jobs.Registry[*snapshot] // of verifications

	trial       chan struct{} // one slot, taken by Try
	rehearsing  chan struct{} // one slot, see awaitRehearsalSlot
	trialLoads  sync.Map      // the trialResult of each guest's last trial load, by UUID
	trialDelays sync.Map      // see trialDelay
	hurried     atomic.Int32  // see hurry

	dirs      sync.Map    // see dirsOf
	tidying   atomic.Bool // a goroutine is in tidyDisks, which uses what follows
	tidyAgain time.Time
	unwanted  map[string]time.Time // since when, by directory
	retried   map[string]time.Time // when a guest that did not boot here was last tried
	keptAt    time.Time            // when kept was made
	kept      atomic.Pointer[[]apiv1.KeptDisks]
}

// New makes an empty set.
func New(n *node.Node, o Owner) *Backups {
	return &Backups{node: n, owner: o, history: &failoverHistory{path: filepath.Join(n.DataDir, "failovers.json")}, all: map[string]*standby{}, starting: map[string]*start{}, changed: make(chan struct{}, 1), trial: make(chan struct{}, 1), rehearsing: make(chan struct{}, 1), unwanted: map[string]time.Time{}, retried: map[string]time.Time{}}
}

// Serve takes connections of primaries until the listener closes. Afterwards every standby has ended,
// and every guest that was being restored runs.
func (b *Backups) Serve(ctx context.Context, ln net.Listener) {
	removeRehearsal(b.node)
	each(ctx, ln, b.serve)
	b.endSnapshots(func(*snapshot) bool { return true })
	b.discard(func(*standby) bool { return true })
	b.work.Wait()
}

// each serves the connections of a listener until it closes, and returns when all have ended.
func each(ctx context.Context, ln net.Listener, serve func(context.Context, net.Conn)) {
	var connections sync.WaitGroup
	defer connections.Wait()
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		connections.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			serve(ctx, conn)
		})
	}
}

// helloTimeout bounds the wait for a primary's first message.
const helloTimeout = 30 * time.Second

// serve is one connection from a primary, from its HELLO to its end.
func (b *Backups) serve(ctx context.Context, conn net.Conn) {
	r := wire.NewReceiver(conn)
	conn.SetReadDeadline(time.Now().Add(helloTimeout))
	h, err := r.Hello()
	peer := transport.PeerOf(conn)
	if err == nil && peer != h.Primary {
		err = fmt.Errorf("it identifies itself as %s", h.Primary)
	}
	if err != nil {
		b.node.Log.Warn("rejected checkpoint connection", "node", peer, "from", conn.RemoteAddr(), "reason", err)
		return
	}
	conn.SetReadDeadline(time.Time{})
	s := newStandby(ctx, b, conn, r, h)
	defer close(s.over)
	refused, err := protocol.Follow(b.node.Name, s.brings(), s)
	s.ended(refused, err)
}

// enlist puts a standby into the table, unless there is one of the same guest.
func (b *Backups) enlist(s *standby) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.all[s.hello.Domain] != nil {
		return false
	}
	b.all[s.hello.Domain] = s
	return true
}

// of is the standby of a guest; nil: there is none.
func (b *Backups) of(domain string) *standby {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.all[domain]
}

// Has says that this host has a standby of a guest, or is restoring it.
func (b *Backups) Has(domain string) bool { return b.of(domain) != nil }

func (b *Backups) delist(s *standby) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.all[s.hello.Domain] == s {
		delete(b.all, s.hello.Domain)
	}
}

// TakeOver restores a guest here if the cluster has made this host its primary, and says whether that
// is under way. It never blocks.
func (b *Backups) TakeOver(ctx context.Context, o core.Protection) bool {
	s, stale := b.of(o.Domain), o.BootsSpare(b.node.Name)
	switch {
	case s != nil && protocol.TakesOver(b.node.Name, o, s.brings()):
		b.work.Go(func() { s.takeOver(o) })
		return true
	case s != nil:
		return stale // The standby of an earlier session has to end first.
	case o.Primary != b.node.Name || o.Phase != core.Recovering || o.Mode != core.ModeRestart && !stale:
		return false
	}
	id, failed := protocol.Replica{Domain: o.Domain, UUID: o.UUID, Generation: o.Generation}, make(chan struct{})
	if earlier, started := b.reopened.LoadOrStore(id, failed); started {
		return !wait.IsClosed(earlier.(chan struct{}))
	}
	b.work.Go(func() {
		defer wait.Notify(b.changed)
		if wait.Until(ctx, node.Pause, func() bool { return !b.takeSpare(o) }) != nil {
			return
		}
		if s := b.reopenReplica(ctx, o); s == nil {
			close(failed)
		} else if !b.enlist(s) {
			_ = s.disks.Close() // The files are kept.
			close(failed)
		} else {
			b.reopened.Delete(id)
		}
	})
	return true
}

// Changed pulses when TakeOver should be called again, although the cluster's state is the same.
func (b *Backups) Changed() <-chan struct{} { return b.changed }

// Tidy ends the replicas that the cluster does not want any more. It waits for nothing.
func (b *Backups) Tidy(ctx context.Context, known core.State) {
	b.discard(func(s *standby) bool {
		p, protected := known.Protections[s.hello.Domain]
		if p.Phase == core.Protected {
			s.moving.Store(p.Moving)
		}
		return protocol.Obsolete(b.node.Name, s.brings(), p, protected)
	})
	if b.tidying.CompareAndSwap(false, true) {
		b.work.Go(func() {
			defer b.tidying.Store(false)
			b.offerSpares(ctx, known)
			b.tidyDisks(ctx)
		})
	}
}

// discard ends standbys beside the caller, as libvirt may take its time. Each stays in the table until
// nothing of it is left.
func (b *Backups) discard(which func(*standby) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.all {
		if which(s) {
			b.work.Go(s.discard)
		}
	}
}
