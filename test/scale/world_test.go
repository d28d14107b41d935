package scale

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/scale/members"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/router"
	"github.com/hamgr/hamgr/test/traffic"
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

// host runs hamgr's code for the members of scale groups while it has power.
type host struct {
	world   *world
	name    string
	number  int
	starts  int
	dead    atomic.Bool
	members *members.Members
	ctx     context.Context
	stop    context.CancelFunc
	work    sync.WaitGroup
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
	w.managers = &managers{watch: map[chan struct{}]bool{}, silent: map[string]bool{}, changed: w.tell}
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
		w.guests = append(w.guests, &guest{name: fmt.Sprint("fw", i+1), uuid: fmt.Sprint("uuid-", i+1), number: i, at: i, taps: map[string]*router.Taps{}})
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
		g := w.managers.state.ScaleGroups[c.Domain]
		more = fmt.Sprintf(" member %d: slots %v, before %v, serve %v, heard %d", c.Scale.Member, g.Slots, g.Before, g.Serve, g.Heard)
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

// begin starts hamgr on a host.
func (h *host) begin() {
	h.ctx, h.stop = context.WithCancel(context.Background())
	h.starts++
	w := h.world
	c := node.Config{Name: h.name, RunDir: w.TempDir(), Log: slog.New(slog.NewTextHandler(story{w, h.name}, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	c.Host = func(at core.Node) hosts.Host { return hosts.Local(other{w: w, at: at}) }
	c.Lease = func(core.State) time.Time {
		if h.dead.Load() {
			return time.Time{}
		}
		return time.Now().Add(time.Second)
	}
	h.members = members.New(node.New(c, heard{w.managers, h}))
	h.members.Begin(h)
	_ = w.managers.apply(core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: h.name, ID: h.name, Addr: h.name, RunID: fmt.Sprintf("%d/%d", h.starts, core.Level())}})
	ctx, m := h.ctx, h.members
	h.work.Go(func() { m.Run(ctx) })
}

func (h *host) end() {
	h.stop()
	h.work.Wait()
}

// story writes a host's log to the test's log.
type story struct {
	w    *world
	host string
}

func (s story) Write(b []byte) (int, error) {
	s.w.say("  %s: %s", s.host, b[:len(b)-1])
	return len(b), nil
}

// other serves the requests that a host receives from other hosts.
type other struct {
	w  *world
	at core.Node
}

func (o other) Domain(context.Context, string, uint64) (d apiv1.DomainInfo, err error) {
	return d, apiv1.ErrNoDomain
}

func (o other) Flows(ctx context.Context, name string) ([]steer.Known, error) {
	return ask(o.w, o.at, func(m *members.Members) ([]steer.Known, error) { return m.Flows(ctx, name) })
}

func (o other) Addresses(ctx context.Context, name string) ([][]netip.Addr, error) {
	return ask(o.w, o.at, func(m *members.Members) ([][]netip.Addr, error) { return m.Addresses(ctx, name) })
}

func ask[T any](w *world, at core.Node, what func(*members.Members) (T, error)) (answer T, err error) {
	h := w.named(at.Name)
	w.mu.Lock()
	m, dead := h.members, h.dead.Load()
	w.mu.Unlock()
	if dead {
		return answer, errDead
	}
	return what(m)
}

// powerOff cuts a host's power. Guests with a replica resume elsewhere, and the other guests lose their flows.
func (w *world) powerOff(h *host) {
	w.mu.Lock()
	defer w.mu.Unlock()
	h.dead.Store(true)
	for _, n := range networks {
		must(w.T, down("to-"+n+"-"+h.name))
	}
	s := w.managers.State()
	for _, g := range w.guests {
		if w.hosts[g.at] != h || g.router == nil {
			continue
		}
		g.router.Unplug()
		if p := s.Protections[g.name]; p.Phase == core.Protected && p.Primary == h.name {
			w.say("%s goes on at %s", g.name, p.Backup)
			continue
		}
		must(w.T, w.lose(g))
	}
	h.stop()
	w.mu.Unlock() // The host's pending calls need the lock.
	h.work.Wait()
	w.mu.Lock()
	for _, g := range w.guests {
		if t := g.taps[h.name]; t != nil {
			must(w.T, t.Close())
			delete(g.taps, h.name)
		}
	}
	w.managers.silence(h.name, true)
}

// lose stops a guest as if its power was cut.
func (w *world) lose(g *guest) error {
	flows, err := g.router.Flows()
	if err != nil {
		return err
	}
	w.say("%s loses %d flows", g.name, len(flows))
	w.lost = append(w.lost, flows...)
	for _, other := range w.guests {
		if other != g && other.router != nil {
			err = errors.Join(err, other.router.Excuse(flows))
		}
	}
	return errors.Join(err, w.off(g))
}

// powerOn boots a host.
func (w *world) powerOn(h *host) {
	for _, n := range networks {
		must(w.T, up("to-"+n+"-"+h.name))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	h.dead.Store(false)
	w.managers.silence(h.name, false)
	h.begin()
}

// excused reports whether a flow was lost with a guest.
func (w *world) excused(client net.Addr) bool {
	of, _ := netip.ParseAddrPort(client.String())
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.lost {
		if f.Port == of.Port() && f.Proto == client.Network() {
			return true
		}
	}
	return false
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

// talk sends traffic through the guests over IPv4 and IPv6. The returned function stops it, and returns the clients'
// counters.
func (w *world) talk(l traffic.Load) (stop func() []traffic.Counts) {
	w.Helper()
	client, err := router.NewMachine()
	must(w.T, err)
	server, err := router.NewMachine()
	must(w.T, err)
	must(w.T, client.Station("in", 1, 2))
	must(w.T, server.Station("out", 2, 2))
	w.client, l.Excused = client, w.excused
	l.Dial = func(network, address string) (c net.Conn, err error) {
		err = client.Do(func() error { c, err = traffic.Dial(network, address); return err })
		return c, err
	}
	var clients, servers sync.WaitGroup
	serving, end := context.WithCancel(context.Background())
	ctx, cancel := context.WithCancel(context.Background())
	for i, n := range networks {
		neighbour, err := router.NewMachine()
		must(w.T, err)
		must(w.T, neighbour.Station(n, i+1, 3))
		servers.Go(func() {
			for serving.Err() == nil {
				if err := neighbour.Do(func() error { return askAnew(i + 1) }); err != nil {
					w.wrong(err)
				}
				time.Sleep(500 * time.Millisecond)
			}
			neighbour.Close()
		})
	}
	addresses := []string{"10.2.0.2:7", "[fd02::2]:7"}
	all := make([]traffic.Counts, len(addresses))
	for i, address := range addresses {
		ready := make(chan struct{})
		servers.Go(func() {
			if err := server.Do(func() error { return traffic.Serve(serving, address, func() { close(ready) }) }); err != nil {
				w.wrong(err)
				close(ready)
			}
		})
		check.Receive(w, ready, "the server is ready")
		clients.Go(func() {
			last := 0
			all[i] = l.Run(ctx, address, func(c traffic.Counts) {
				if c.Lost() > last {
					w.say("WRONG: %+v", c)
				}
				last = c.Lost()
			})
		})
	}
	return func() []traffic.Counts {
		cancel()
		clients.Wait()
		end()
		servers.Wait()
		must(w.T, errors.Join(client.Close(), server.Close()))
		return all
	}
}

// askAnew makes a machine resolve its router's addresses again. Hosts learn those addresses from the replies, and busy
// clients may not send a request for hours.
func askAnew(network int) error {
	link, err := netlink.LinkByName("eth0")
	if err != nil {
		return err
	}
	for _, format := range []string{"10.%d.0.1", "fd0%d::1"} {
		ip := fmt.Sprintf(format, network)
		_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: link.Attrs().Index, IP: net.ParseIP(ip)}) // There may be no entry.
		c, err := net.Dial("udp", net.JoinHostPort(ip, "9"))
		if err != nil {
			return err
		}
		c.Write([]byte{1})
		c.Close()
	}
	return nil
}
