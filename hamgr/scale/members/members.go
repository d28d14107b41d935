package members

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

const (
	reconcileInterval = time.Second
	// shutdownInterval is how often a shutdown request is repeated. Some guests miss one while they boot.
	shutdownInterval = 30 * time.Second
)

// Guests is the access to this host's libvirt that the package needs.
type Guests interface {
	Running(ctx context.Context) ([]string, error)
	Inspect(ctx context.Context, name string) (virt.Info, error)
	StartPrepared(ctx context.Context, name string, prepare func(virt.Info) error) error
	Shutdown(ctx context.Context, name string) error
	AnnounceItself(ctx context.Context, name string) error
}

// Members manages the guests and standbys on this host that belong to scale groups.
type Members struct {
	node   *node.Node
	guests Guests
	ready  chan struct{} // closed when guests is set

	splitMu sync.Mutex // makes reading and updating a steer.Split atomic

	mu     sync.Mutex // guards byUUID; never held while waiting
	byUUID map[string]*member
}

// member is this process's state for one member.
type member struct {
	// Members.mu guards these fields.
	busy          bool  // its goroutine is running
	needsFlows    bool  // it was restored here, and the other members' flows have not been imported yet
	restoredSlots []int // the group's slots at that restore; nil once they have changed
	stats         apiv1.ScaleStats

	// The member's goroutine uses these fields without a lock.
	group       string
	domain      string
	attachedFor string    // the groupFingerprint for which this process has attached the programs
	shutdownAt  time.Time // when it was last asked to shut down
	drained     int       // the number of consecutive rounds that found no old flow
	load        loadMeter
	handover    handover                    // used while it is the visible member
	switchGroup string                      // its group's name in the switches
	stopping    time.Time                   // when it was first seen in the phase MemberStopping
	forgotten   [core.ScaleMembersMost]bool // by number, the members whose flows were deleted from its tables
}

// New returns a Members. Call Begin before Run.
func New(n *node.Node) *Members {
	return &Members{node: n, ready: make(chan struct{}), byUUID: map[string]*member{}}
}

// Begin provides the access to libvirt. Call it once. Queries about members block until then.
func (m *Members) Begin(g Guests) {
	m.guests = g
	close(m.ready)
}

// Run manages the members on this host until ctx ends. They keep running afterwards.
func (m *Members) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	var once sync.Once
	m.node.Follow(ctx, nil, func(s core.State) time.Duration {
		once.Do(func() { work.Go(func() { m.sweep(ctx) }) })
		m.reconcileAll(ctx, s, &work)
		return reconcileInterval
	})
}

// reconcileAll starts a goroutine for each member on this host, unless its previous one is still running. It also
// cleans up after guests that are no longer members here.
func (m *Members) reconcileAll(ctx context.Context, s core.State, work *sync.WaitGroup) {
	m.mu.Lock()
	defer m.mu.Unlock()
	todo := map[*member]func() error{}
	for uuid, x := range m.byUUID {
		todo[x] = func() error { return m.release(ctx, uuid, x) }
	}

	for _, g := range s.ScaleGroups {
		for number, one := range g.Members {
			r := roleOf(m.node.Name, s, one)
			if r == none {
				continue
			}
			x := m.byUUID[one.UUID]
			if x == nil {
				x = &member{}
				m.byUUID[one.UUID] = x
			}
			if !x.busy {
				x.group, x.domain = g.Name, one.Domain
			}
			c := reconciler{Members: m, s: s, g: g, number: number, role: r}
			todo[x] = func() error { return c.reconcileWithSwitches(ctx, x) }
		}
	}

	for x, do := range todo {
		if !x.busy {
			x.busy = true
			work.Go(func() { m.done(x, do()) })
		}
	}
}

// done records the result of a member's goroutine, and logs a new problem.
func (m *Members) done(x *member, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x.busy = false
	problem := ""
	if err != nil && !errors.Is(err, context.Canceled) {
		problem = err.Error()
	}
	if problem != x.stats.Problem && err != nil && !errors.As(err, new(notReady)) {
		m.node.Log.Warn("a member of a scale group needs attention", "group", x.group, "domain", x.domain, "err", err)
	}
	x.stats.Problem = problem
}
