package members

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

const (
	lookEvery = time.Second
	// shutdownEvery is the time between two requests to shut down: some guests miss one while they boot.
	shutdownEvery = 30 * time.Second
)

// Guests are those of this host (virt.Host).
type Guests interface {
	Running(ctx context.Context) ([]string, error)
	Inspect(ctx context.Context, name string) (virt.Info, error)
	StartPrepared(ctx context.Context, name string, prepare func(virt.Info) error) error
	Shutdown(ctx context.Context, name string) error
	AnnounceItself(ctx context.Context, name string) error
}

// Members are the guests of this host that are in scale groups.
type Members struct {
	node   *node.Node
	guests Guests        // of this host
	ready  chan struct{} // closed when these are known

	splits sync.Mutex // held from reading what tables say until it is changed

	mu   sync.Mutex // guards what follows; never held while waiting
	here map[string]*member
}

// member is what this process knows of one. Its goroutine, of which there is one at a time, uses the rest without a lock.
type member struct {
	busy  bool  // its goroutine runs; under Members.mu, as are stats, deaf and slots
	deaf  bool  // it was restored here, and the flows of the others are not known
	slots []int // as they were then
	stats apiv1.ScaleStats

	group   string
	domain  string
	fitted  string    // the makeup of the group that this process has fitted its taps for
	asked   time.Time // to shut down
	drained int       // looks in a row that found no old flow
	load    loadMeter

	handover   handover  // while it is heard
	inSwitches string    // the name of its group there
	stopping   time.Time // it was found to be shut down
	forgotten  [core.ScaleMembersMost]bool
}

// New has nothing until Begin.
func New(n *node.Node) *Members {
	return &Members{node: n, ready: make(chan struct{}), here: map[string]*member{}}
}

// Begin is called once, before any guest is touched. Questions about members have waited for it.
func (m *Members) Begin(g Guests) {
	m.guests = g
	close(m.ready)
}

// nics are the network cards of a guest that others ask about.
func (m *Members) nics(ctx context.Context, name string) ([]virt.NIC, error) {
	select {
	case <-m.ready:
		info, err := m.guests.Inspect(ctx, name)
		return info.NICs, err
	case <-ctx.Done():
		return nil, fmt.Errorf("%s is not connected to libvirt yet; is libvirtd running there?", m.node.Name)
	}
}

// Run looks after the members of this host until ctx ends. They go on without it.
func (m *Members) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	var once sync.Once
	m.node.Follow(ctx, nil, func(s core.State) time.Duration {
		once.Do(func() { work.Go(func() { m.sweep(ctx) }) })
		m.look(ctx, s, &work)
		return lookEvery
	})
}

// look gives each member of this host a goroutine, unless the last one is still at work. So it does for guests that are in no group any more.
func (m *Members) look(ctx context.Context, s core.State, work *sync.WaitGroup) {
	m.mu.Lock()
	defer m.mu.Unlock()
	todo := map[*member]func() error{}
	for uuid, x := range m.here {
		todo[x] = func() error { return m.release(ctx, uuid, x) }
	}
	for _, g := range s.ScaleGroups {
		for number, one := range g.Members {
			r := roleOf(m.node.Name, s, one)
			if r == none {
				continue
			}
			x := m.here[one.UUID]
			if x == nil {
				x = &member{}
				m.here[one.UUID] = x
			}
			if !x.busy {
				x.group, x.domain = g.Name, one.Domain
			}
			c := care{Members: m, s: s, g: g, number: number, role: r}
			todo[x] = func() error { return c.withSwitches(ctx, x) }
		}
	}
	for x, do := range todo {
		if !x.busy {
			x.busy = true
			work.Go(func() { m.done(x, do()) })
		}
	}
}

// done notes how a look at a member has ended.
func (m *Members) done(x *member, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x.busy = false
	problem := ""
	if err != nil && !errors.Is(err, context.Canceled) {
		problem = err.Error()
	}
	if problem != x.stats.Problem {
		if x.stats.Problem = problem; err != nil && !errors.As(err, new(notReady)) {
			m.node.Log.Warn("a member of a scale group needs attention", "group", x.group, "domain", x.domain, "err", err)
		}
	}
}

// makeup is what the programs at the taps have of a group. Another one may follow under the same name at once.
func makeup(g core.ScaleGroup) string {
	text := g.Name + " " + g.ClientSide
	for _, m := range g.Members {
		text += fmt.Sprint(" ", m.UUID, m.MACs, m.Own)
	}
	return text
}

// release takes the programs off a guest that is in no group any more.
func (m *Members) release(ctx context.Context, uuid string, x *member) error {
	m.forgetGroup(ctx, x)
	info, err := m.guests.Inspect(ctx, x.domain)
	if err == nil && info.UUID == uuid {
		err = steer.Detach(node.Taps(info.NICs))
	}
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.here, uuid)
	return nil
}

// sweep looks once at what an earlier process has left at the taps of guests that are in no group any more. One that is heard and gets all flows needs
// no programs. Another one would be heard without them beside the guest that serves: the managers may have lost their state.
func (m *Members) sweep(ctx context.Context) {
	names, err := m.guests.Running(ctx)
	if err != nil {
		m.node.Log.Warn("could not check the taps of scale groups for leftovers of an earlier process", "err", err)
		return
	}
	for _, name := range names {
		info, err := m.guests.Inspect(ctx, name)
		if err != nil {
			continue // it has ended meanwhile, or is looked at when it is in a group
		}
		if _, _, member := m.node.Cluster.State().MemberOf(info.UUID); member {
			continue
		}
		alone, err := servesAlone(info.NICs)
		if errors.Is(err, steer.ErrNone) {
			continue
		}
		if err == nil && alone {
			err = steer.Detach(node.Taps(info.NICs))
		}
		if err != nil || !alone {
			m.node.Log.Warn("a guest has the BPF programs of an unknown scale group; shut it down and start it again, or recreate the group", "domain", name, "err", err)
		}
	}
}

// servesAlone says that the guest behind these cards is heard, and gets all flows.
func servesAlone(nics []virt.NIC) (alone bool, err error) {
	err = tables(nics, func(t *steer.Tables) error {
		s, err := t.Split()
		alone = !s.Hidden && !s.Asleep
		for i := range s.Owner {
			alone = alone && int(s.Owner[i]) == t.Member() && s.Prev[i] == s.Owner[i]
		}
		return err
	})
	return alone, err
}
