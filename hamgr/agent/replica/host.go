package replica

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/pools"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/agent/replica/diskread"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// Owner looks after the guests that run on this host.
type Owner interface {
	// AwaitEnded returns when this host has terminated the copy of a guest whose primary it was.
	AwaitEnded(ctx context.Context, domain string) error
	// Restoring is called before a restored guest receives packets. ended lists its recently closed TCP connections.
	Restoring(o core.Protection, nics []virt.NIC, ended [][2]netip.AddrPort)
	// Restored hands over a guest that now runs here, behind gate unless that is nil. The owner must propose c.
	Restored(o core.Protection, gate *bufferqdisc.Gate, c core.Command)
	// Delivered reports which packets were replayed to a restored guest.
	Delivered(domain string, s input.RecorderStats)
	// Stood reports the downtime of a restored guest.
	Stood(domain string, d time.Duration)
}

// Host holds the replicas of this host. It is safe for concurrent use.
type Host struct {
	// A test without QEMU and storage pools replaces these functions before it calls Serve.
	Boot     func(context.Context, *virt.Host, standby.Spec) ([]virt.NIC, error)
	Define   func(context.Context, *virt.Host, standby.Spec) error
	TryBoot  func(context.Context, *virt.Host, standby.Spec) error
	Place    func(context.Context, *node.Node, diskstore.Guest, []wire.Disk) storage.Pools
	OpenBase func(context.Context, storage.Base, time.Duration) (BaseReader, error)

	node         *node.Node
	owner        Owner
	startStandby func(context.Context, *virt.Host, standby.Spec) (*standby.Standby, qemu, error)
	reserve      func(*storage.Replica, context.Context) error
	lender       storage.Lender
	history      failoverHistory
	changed      chan struct{}

	ctx  context.Context // ends when the daemon stops
	stop context.CancelFunc
	work sync.WaitGroup // the slots, and the reports and deletions that outlive a replica

	mu     sync.Mutex // guards what follows, and the shared fields of the slots
	slots  map[string]*slot
	known  core.State // as of the last Update
	closed bool

	janitors       sync.Map // the *janitor of each diskstore.Guest
	dirs           sync.Map // see dirsOf
	failedAttempts sync.Map // the failedAttempt of each guest's last attempt, by UUID
	refusedBases   sync.Map // the baseFailure of each refusal
	reclaims       reclaims
	snapshots      jobs.Registry[*diskread.Reader]
	views          jobs.Registry[*diskread.Reader] // of verifications

	trying      *semaphore.Weighted // for the trial directory that all guests share
	rehearsing  *semaphore.Weighted // for the domain name and the directories that all rehearsals share
	trialBoots  *semaphore.Weighted // see repeatTrialBoot
	trialLoads  sync.Map            // the trialResult of each guest's last trial load, by UUID
	trialDelays sync.Map            // see trialDelay
	hurried     atomic.Int32        // see hurry
	wasShort    atomic.Bool         // see memoryMargin
}

// New returns a host without replicas.
func New(n *node.Node, o Owner) *Host {
	h := &Host{
		Boot: standby.Boot, Define: standby.Define, TryBoot: standby.TryBoot, Place: pools.ForNewCopy,
		node: n, owner: o, startStandby: startQEMU, slots: map[string]*slot{}, changed: make(chan struct{}, 1),
		reserve: (*storage.Replica).Reserve, lender: storage.Lender{Free: node.FreeMemory},
		history: failoverHistory{Record: durable.Record[[]apiv1.Failover](filepath.Join(n.DataDir, "failovers.json"))},
		trying:  semaphore.NewWeighted(1), rehearsing: semaphore.NewWeighted(1),
		trialBoots: semaphore.NewWeighted(maxTrialBoots),
	}
	h.OpenBase = func(ctx context.Context, base storage.Base, limit time.Duration) (BaseReader, error) {
		return n.OpenBase(ctx, base, limit)
	}
	h.ctx, h.stop = context.WithCancel(context.Background())
	return h
}

// Serve accepts the connections of primaries and runs the janitors, until the listener is closed. When it returns,
// every restore has finished and every replica has been released.
func (h *Host) Serve(ctx context.Context, ln net.Listener) {
	defer context.AfterFunc(ctx, h.stop)()
	defer h.close()
	diskread.RemoveRehearsal(h.node)
	h.work.Go(h.runJanitors)
	h.work.Go(func() { h.watchMemory(memoryLeft, h.shedReplica) })
	node.ServeEach(ctx, ln, h.serveSession)
}

func (h *Host) close() {
	h.stop()
	h.mu.Lock()
	h.closed = true
	for _, s := range h.slots {
		wait.Notify(s.changed)
	}
	h.mu.Unlock()
	h.work.Wait()
	h.snapshots.Close()
	h.views.Close()
}

// Update gives the slots a newer state of the cluster, so that they release obsolete replicas. It never blocks.
func (h *Host) Update(known core.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.known = known
	for name, s := range h.slots {
		p := known.Protections[name]
		if s.order != nil && s.order.Generation != p.Generation {
			s.order = nil
		}
		if s.replica != nil && p.Phase == core.Protected {
			s.replica.moving.Store(p.Moving)
		}
		wait.Notify(s.changed)
	}
}

// TakeOver orders the restore of a guest if the cluster has made this host its primary. It reports whether a restore is
// under way or may still begin. It never blocks, and Changed signals when its result may be different.
func (h *Host) TakeOver(o core.Protection) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	s, name := h.slots[o.Domain], h.node.Name
	switch {
	case s != nil && s.replica != nil:
		id := idOf(s.replica.hello)
		nextInLine := bootsFromCopy(o, name) && protocol.Obsolete(name, id, o, true)
		if !protocol.TakesOver(name, o, id) && !nextInLine {
			return false
		}
	case !bootsFromCopy(o, name), s != nil && s.finished.Load() == o.Generation:
		return false
	}

	if s = h.slotLocked(o.Domain); s != nil {
		s.order = &o
		s.cancelTrial()
		wait.Notify(s.changed)
	}
	return true
}

// Resuming lists the guests that have failed over or moved to this host with their memory, until their restores end.
func (h *Host) Resuming() (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, s := range h.slots {
		ordered := s.state == restoring || s.order != nil && s.state != releasing
		if r := s.replica; ordered && r != nil && (!r.hello.Boot || r.moving.Load()) {
			names = append(names, name)
		}
	}
	return names
}

// Changed pulses when TakeOver should be called again, although the cluster's state is the same.
func (h *Host) Changed() <-chan struct{} { return h.changed }

// slotLocked returns the slot of a guest, and starts one if necessary. It returns nil once the host is closed.
func (h *Host) slotLocked(name string) *slot {
	if h.closed {
		return nil
	}
	if h.slots[name] == nil {
		h.slots[name] = &slot{
			host: h, name: name, changed: make(chan struct{}, 1), requests: make(chan func()), cancelTrial: func() {},
		}
		h.work.Go(h.slots[name].run)
	}
	return h.slots[name]
}

// borrow returns the replica of a guest in a generation. It is not released before the caller calls users.Done.
func (h *Host) borrow(name string, generation uint64) (*replica, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.slots[name]
	if s == nil || s.replica == nil || s.state == releasing || s.replica.hello.Generation != generation {
		return nil, fmt.Errorf("%s has no replica of %s in generation %d", h.node.Name, name, generation)
	}
	s.replica.users.Add(1)
	return s.replica, nil
}
