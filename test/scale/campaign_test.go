package scale

import (
	"context"
	"math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/router"
	"github.com/hamgr/hamgr/test/traffic"
)

const (
	// watch is longer than any pause of a UDP flow in these tests.
	watch = 3 * time.Second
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
	c.talk = c.world.talk(traffic.Load{Flows: 20, Life: life, Again: time.Second, Seed: seed})
	c.create()
	return c
}

// create creates a scale group of all guests, in which a running guest serves.
func (c *campaign) create() {
	c.Helper()
	c.mu.Lock()
	g := core.ScaleGroup{Name: name, ScaleOptions: core.ScaleOptions{Watch: watch}}
	for _, one := range c.guests {
		m := core.ScaleMember{Domain: one.name, UUID: one.uuid, Node: c.hosts[one.at].name, MACs: []string{one.mac(0).String(), one.mac(1).String()}}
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
	return c.managers.apply(core.Command{Kind: core.ScaleOrder, Domain: name, Cause: "ordered", Scale: &core.ScaleStep{Serve: serve, Replacing: replacing}})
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

// told waits until the backup hosts know the old flows of a host's guests. If the host failed sooner after a split, the
// flows that began in the second before the split would be lost.
func (c *campaign) told(h *host) {
	c.Helper()
	c.await("backups hear of old flows", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		s := c.managers.State()
		for _, g := range c.guests {
			p := s.Protections[g.name]
			if c.hosts[g.at] != h || p.Phase != core.Protected || g.taps[p.Backup] == nil {
				continue
			}
			group, number, _ := s.MemberOf(g.uuid)
			if !divides(g.taps[h.name], group.Slots) { // Another member's flows could still begin here.
				return false
			}
			all, known := flowsAt(g.taps[h.name], (*steer.Tables).Flows), flowsAt(g.taps[p.Backup], (*steer.Tables).Flows)
			for f, k := range all { // This host may not know yet which flows are old.
				if _, ok := known[f]; !ok && len(group.Slots) > 0 && group.Slots[k.Slot] != number {
					return false
				}
			}
		}
		return true
	})
}

// divides reports whether the BPF programs on the taps assign new flows to these members.
func divides(t *router.Taps, slots []int) bool {
	tables, err := steer.Open(t.Names[:])
	if err != nil {
		return len(slots) == 0 // The guest is not in a group yet.
	}
	defer tables.Close()
	split, err := tables.Split()
	for i, member := range slots {
		if int(split.Owner[i]) != member {
			return false
		}
	}
	return err == nil
}

func flowsAt(t *router.Taps, list func(*steer.Tables, time.Duration) ([]steer.Known, error)) map[steer.Flow]steer.Known {
	flows := map[steer.Flow]steer.Known{}
	tables, err := steer.Open(t.Names[:])
	if err != nil {
		return flows // The guest is not in a group yet.
	}
	defer tables.Close()
	all, _ := list(tables, life)
	for _, k := range all {
		flows[k.Flow] = k
	}
	return flows
}

// sayFlows logs the split and the old flows on each guest's taps.
func (c *campaign) sayFlows() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.guests {
		t := g.taps[c.hosts[g.at].name]
		if t == nil {
			continue
		}
		tables, err := steer.Open(t.Names[:])
		if err != nil {
			c.say("%s: %v", g.name, err)
			continue
		}
		split, _ := tables.Split()
		old, err := tables.Old(time.Hour)
		old = slices.DeleteFunc(old, func(k steer.Known) bool { return k.Proto == unix.IPPROTO_UDP && k.Idle > watch })
		c.say("%s: %+v, %d old flows, %v", g.name, split, len(old), err)
		for _, k := range old[:min(len(old), 20)] {
			c.say("  %s: silent for %v, began %v ago, ended: %v", k, k.Idle, k.Age, k.Closed)
		}
		tables.Close()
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
			if m.Draining || m.Leaving || m.Missing || m.Phase == core.MemberStarting || m.Phase == core.MemberStopping || serves != slices.Contains(g.Slots, i) || serves && m.Phase != core.MemberRuns {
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

// TestReplace replaces a guest, and cuts its host's power while it drains. Its backup host has not yet learned that one
// of its connections has closed.
func TestReplace(t *testing.T) {
	c := begin(t, 1, 2, 1)
	must(t, c.order(true, 1))
	c.await("the old guest drains", func() bool { g, _ := c.group(); return g.Members[0].Draining })
	c.told(c.hosts[0])
	c.await("a connection has ended, and the backup counts it", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		g := c.guests[0]
		backup := flowsAt(g.taps[c.managers.State().Protections[g.name].Backup], (*steer.Tables).Flows)
		for f, k := range flowsAt(g.taps[c.hosts[0].name], (*steer.Tables).Old) {
			if b, ok := backup[f]; k.Closed && ok && !b.Closed {
				return true
			}
		}
		return false
	})
	c.powerOff(c.hosts[0])
	c.rest()
	c.end()
}

// TestHeardAnew makes another guest the one that the network hears, while a third guest still has old flows. Their next
// datagrams arrive at the new guest's host, which has never seen those flows.
func TestHeardAnew(t *testing.T) {
	c := begin(t, 1, 3, 0)
	must(t, c.order(false, 0, 2))
	c.rest()
	var flows []net.Conn
	must(t, c.client.Do(func() error {
		g, _ := c.group()
		for len(flows) < 10 {
			f, err := net.Dial("udp", "10.2.0.2:7")
			if err != nil {
				return err
			}
			// The third guest serves this flow.
			if port := f.LocalAddr().(*net.UDPAddr).Port; g.Slots[(port^7)>>1%steer.Slots] == 2 {
				flows = append(flows, f)
			} else {
				f.Close()
			}
		}
		return nil
	}))
	talk := func(first byte) {
		for _, f := range flows {
			_, err := f.Write([]byte{first, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0})
			must(t, err)
		}
	}
	talk(1)
	for _, f := range flows {
		must(t, f.SetDeadline(time.Now().Add(patience)))
		_, err := f.Read(make([]byte, 16))
		must(t, err)
	}
	must(t, c.order(false, 1))
	c.await("the second guest is heard, and the third one drains", func() bool {
		talk(0)
		time.Sleep(watch / 10)
		g, _ := c.group()
		return g.Heard == 1 && g.Announced && g.Members[2].Draining
	})
	for range 10 {
		talk(0)
		time.Sleep(watch / 10)
	}
	for _, f := range flows {
		f.Close()
	}
	c.rest()
	c.end()
}
