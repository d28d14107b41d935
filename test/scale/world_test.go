package scale

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/router"
)

var must = check.Must

// world consists of three hosts, their guests, a client and a server. Each host has a bridge on each network.
//
//	client -- in --+-- in-h1 -- fw1-in-h1 -- fw1 -- fw1-out-h1 -- out-h1 --+-- out -- server
//	               +-- in-h2 ...                                           |
//	               +-- in-h3 ...                                           |
type world struct {
	*testing.T
	managers *managers
	hosts    []*host
	guests   []*guest
	began    time.Time
	packets  *packets
	client   *router.Machine

	mu   sync.Mutex // guards lost, the guests, and which hosts are dead
	lost []router.Flow
}

// say logs a message with the time since the start of the test.
func (w *world) say(format string, args ...any) {
	w.Logf("%7.2f  %s", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

// wrong fails the test from a background goroutine.
func (w *world) wrong(err error) {
	w.say("WRONG: %v", err)
	w.Fail()
}

func newWorld(t *testing.T, guests int) *world {
	if os.Getuid() != 0 {
		t.Skip("needs root: network namespaces, TAPs and BPF filters")
	}
	must(t, os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0))
	heard, err := listen()
	must(t, err)
	w := &world{T: t, began: time.Now(), packets: heard}
	t.Cleanup(unplugAll) // It runs after the cleanups of everything that uses the links.
	w.managers = &managers{Cluster: clustertest.New(t), silent: map[string]bool{}, changed: w.tell}
	for _, n := range networks {
		must(t, bridge.Make(n))
		must(t, up(n))
	}
	for i := range 3 {
		h := &host{world: w, name: fmt.Sprint("h", i+1), number: i}
		for _, n := range networks {
			inner := n + "-" + h.name
			must(t, bridge.Make(inner))
			must(t, up(inner))
			must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("to-" + inner), PeerName: "up-" + inner}))
			must(t, bridge.PlugIn(n, "to-"+inner))
			must(t, bridge.PlugIn(inner, "up-"+inner))
		}
		w.hosts = append(w.hosts, h)
		h.begin()
		t.Cleanup(h.end)
	}
	for i := range guests {
		w.guests = append(w.guests, &guest{
			name: fmt.Sprint("fw", i+1), uuid: fmt.Sprint("uuid-", i+1), number: i, at: i,
			taps: map[string]*router.Taps{},
		})
	}
	return w
}

// unplugAll deletes all links. That is safe, because TestMain gives this process its own network namespace.
func unplugAll() {
	links, _ := netlink.LinkList()
	for _, l := range links {
		if l.Attrs().Name != "lo" {
			_ = netlink.LinkDel(l) // A veth may have been deleted with its peer.
		}
	}
}

func up(link string) error {
	l, err := netlink.LinkByName(link)
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(l)
}

func down(link string) error {
	l, err := netlink.LinkByName(link)
	if err != nil {
		return err
	}
	return netlink.LinkSetDown(l)
}

func (w *world) tell(c core.Command, err error) {
	if err != nil {
		w.say("  %s of %s is refused: %v", c.Kind, c.Domain, err)
		return
	}
	more := ""
	if c.Scale != nil {
		g := w.managers.State().ScaleGroups[c.Domain]
		more = fmt.Sprintf(" member %d: slots %v, before %v, serve %v, heard %d",
			c.Scale.Member, g.Slots, g.Before, g.Serve, g.Heard)
	}
	w.say("  %s %s: %s%s", c.Kind, c.Domain, c.Cause, more)
}

func (w *world) guest(name string) *guest {
	for _, g := range w.guests {
		if g.name == name {
			return g
		}
	}
	panic("no guest " + name)
}

// run runs the managers and the agents of protected guests until ctx is done.
func (w *world) run(ctx context.Context) {
	checked := time.Now()
	for ctx.Err() == nil {
		w.managers.decide(w.hosts)
		w.mu.Lock()
		check := time.Since(checked) > time.Second
		if check {
			checked = time.Now()
		}
		for _, g := range w.guests {
			if check {
				w.check(g)
			}
			if err := w.protect(g); err != nil && !core.Refused(err) {
				w.wrong(err)
			}
		}
		w.mu.Unlock()
		time.Sleep(20 * time.Millisecond)
	}
}
