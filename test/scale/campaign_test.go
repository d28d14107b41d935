package scale

import (
	"context"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/traffic"
)

const (
	// watch is well above any pause of a UDP flow in these tests. After a failover, a pause seems to last three seconds:
	// one between datagrams, one for the age of the backup host's copy, and one until a lost datagram is repeated.
	watch = 8 * time.Second
	life  = 5 * time.Second // the duration of the longest flows
	// patience is the time limit of each wait. It allows for a busy machine.
	patience = 3 * time.Minute
	name     = "fw"
)

// campaign applies commands and faults to a world, and checks the results.
type campaign struct {
	*world
	*rand.Rand
	done chan struct{}
	stop context.CancelFunc
	talk func() []traffic.Counts
}

// begin starts the first guest and the clients' traffic, and creates a scale group of all guests.
func begin(t *testing.T, seed uint64, guests, protected int) *campaign {
	c := beginWithoutGroup(t, seed, guests, protected)
	c.create()
	return c
}

// beginWithoutGroup starts the first guest and the clients' traffic. No host tracks flows until the group is created.
func beginWithoutGroup(t *testing.T, seed uint64, guests, protected int) *campaign {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("no nft: apt install nftables")
	}
	c := &campaign{world: newWorld(t, guests), Rand: rand.New(rand.NewPCG(seed, 28)), done: make(chan struct{})}
	for _, g := range c.guests[:protected] {
		g.protected = true
	}
	c.mu.Lock()
	first := c.guests[0]
	must(t, c.open(first, c.hosts[0].name))
	must(t, c.boot(first, first.taps[c.hosts[0].name]))
	c.mu.Unlock()
	ctx, stop := context.WithCancel(context.Background())
	c.stop = stop
	go func() { c.run(ctx); close(c.done) }()
	c.talk = sync.OnceValue(c.world.talk(traffic.Load{Flows: 20, Life: life, Again: time.Second, Seed: seed}))
	t.Cleanup(func() { // After a failure, nothing may keep running into the next test.
		c.talk()
		c.stop()
		check.Receive(c, c.done, "the care of the members ends")
	})
	return c
}

// create creates a scale group of all guests, in which a running guest serves.
func (c *campaign) create() {
	c.Helper()
	c.mu.Lock()
	g := core.ScaleGroup{Name: name, ScaleOptions: core.ScaleOptions{Watch: watch}}
	for _, one := range c.guests {
		m := core.ScaleMember{
			Domain: one.name, UUID: one.uuid, Node: c.hosts[one.at].name,
			MACs: []string{one.mac(0).String(), one.mac(1).String()},
		}
		if one.router != nil {
			g.Members = slices.Insert(g.Members, 0, m)
		} else {
			g.Members = append(g.Members, m)
		}
	}
	c.mu.Unlock()
	must(c.T, c.managers.apply(core.Command{Kind: core.ScaleCreate, Domain: name, Scale: &core.ScaleStep{Group: &g}}))
}

// group returns the scale group from the managers' state, and whether it still exists.
func (c *campaign) group() (core.ScaleGroup, bool) {
	g, ok := c.managers.State().ScaleGroups[name]
	return g, ok
}

func (c *campaign) order(replacing bool, serve ...int) error {
	return c.managers.apply(core.Command{
		Kind: core.ScaleOrder, Domain: name, Cause: "ordered",
		Scale: &core.ScaleStep{Serve: serve, Replacing: replacing},
	})
}

// await waits until a condition holds.
func (c *campaign) await(what string, holds func() bool) {
	c.Helper()
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(20 * time.Millisecond) {
		if c.Failed() {
			c.FailNow()
		}
		if time.Now().After(deadline) {
			g, _ := c.group()
			c.sayFlows()
			c.Fatalf("after %v: got the group %+v, want that %s", patience, g, what)
		}
	}
}

// rest waits until the group has completed its last command.
func (c *campaign) rest() {
	c.Helper()
	c.await("the group comes to rest", func() bool {
		g, ok := c.group()
		if !ok {
			return true
		}
		for i, m := range g.Members {
			serves := slices.Contains(g.Serve, i)
			if m.Draining || m.Leaving || m.Missing || m.Phase == core.MemberStarting ||
				m.Phase == core.MemberStopping || serves != slices.Contains(g.Slots, i) ||
				serves && m.Phase != core.MemberRuns {
				return false
			}
		}
		return g.Announced && g.Waits(time.Now()) == ""
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.guests {
		c.check(g)
	}
}

// end checks that the clients have lost nothing, removes the group, and checks that it leaves nothing behind.
func (c *campaign) end() {
	c.Helper()
	for _, counts := range c.talk() {
		c.say("%+v", counts)
		if counts.Lost() > 0 || counts.Made == 0 {
			c.Errorf("got the clients' counters %+v, want some connections and no loss", counts)
		}
	}
	if g, ok := c.group(); ok {
		must(c.T, c.order(false, g.Heard))
		c.rest()
		must(c.T, c.managers.apply(core.Command{Kind: core.ScaleRemove, Domain: name, Scale: &core.ScaleStep{}}))
	}
	c.await("nothing is left at the taps", func() bool {
		all, err := bridge.Traces() // A concurrent change can interrupt the listing.
		return err == nil && !strings.Contains(all, "clsact")
	})
	for _, h := range c.hosts {
		h.end()
	}
	c.stop()
	check.Receive(c, c.done, "the care of the members ends")
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.guests {
		if g.router != nil {
			must(c.T, c.off(g))
		}
		c.closeStandby(g)
	}
}
