package guestnet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/health"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// site runs real monitors on a simulated switch, in simulated time. g1 runs on h1, and has its replica on h2.
type site struct {
	t     *testing.T
	hosts []*fakeHost

	mu               sync.Mutex // guards what follows, and the fields of the hosts and wires
	g1               core.Protection
	nics             []hostnet.NIC
	wires            map[apiv1.ProbeAddress]*fakeWire
	tokens           uint32
	frames, requests int
	cleared          time.Time
	watchers         int
	clones           int // further guests like g1
	broadcasts       int
	listens          int    // requests to listen for a broadcast
	filtered         bool   // the switches drop probes, but not broadcasts
	held, detached   string // the guest whose output is buffered, and the one whose tap is in no bridge
}

type fakeHost struct {
	site    *site
	name    string
	table   health.Table
	monitor *Monitor
	stop    func()

	uplink     hostnet.Uplink
	readErr    error
	libvirtErr error
	listenErr  error
	island     int  // frames pass only between hosts with the same number
	deaf, mute bool // its port drops incoming or outgoing frames
	starved    bool // its process answers nothing
	serving    bool // clients reach its guests
	receiving  bool // frames arrive for its guests, but no replies
	hearing    bool // frames arrive from the guests of other hosts
}

var (
	plugged   = hostnet.Uplink{Bridge: true, Device: "eth1", Access: hostnet.Access{Index: 1}}
	unplugged = hostnet.Uplink{Bridge: true, Device: "eth1", Problem: "eth1 has no carrier"}
)

// simulate calls test once the hosts have run for a while. prepare changes the site before they start.
func simulate(t *testing.T, size int, test func(*site), prepare ...func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, nics: []hostnet.NIC{{Bridge: "br0", MAC: guestMAC.String()}}}
		s.wires = map[apiv1.ProbeAddress]*fakeWire{}
		s.g1.Domain, s.g1.Primary, s.g1.Backup, s.g1.Phase = "g1", "h1", "h2", core.Protected
		for i := range size {
			s.hosts = append(s.hosts, &fakeHost{site: s, name: fmt.Sprint("h", i+1), uplink: plugged})
		}
		for _, f := range prepare {
			f(s)
		}
		for _, h := range s.hosts {
			h.start()
			time.Sleep(130 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)

		test(s)
		for _, h := range s.hosts {
			h.stop()
		}
		if open := len(s.wires) + s.watchers; open > 0 {
			t.Errorf("got %d open sockets at the end, want none", open)
		}
	})
}

func (s *site) do(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *site) state() core.State {
	state := core.State{Nodes: map[string]core.Node{}, Parts: map[string][]core.PartRecord{}}
	s.do(func() {
		state.Protections = map[string]core.Protection{"g1": s.g1}
		for i := range s.clones {
			clone := s.g1
			clone.Domain = fmt.Sprint("clone", i)
			state.Protections[clone.Domain] = clone
		}
	})
	var cleared time.Time
	s.do(func() { cleared = s.cleared })
	for _, h := range s.hosts {
		state.Nodes[h.name] = core.Node{Name: h.name}
		for _, part := range h.table.Parts() {
			state.Parts[h.name] = append(state.Parts[h.name], core.PartRecord{Part: part, Cleared: cleared})
		}
	}
	return state
}

func (s *site) host(n core.Node) hosts.Host {
	return hosts.Host{ProbeNetwork: func(ctx context.Context, q apiv1.NetworkProbe) (apiv1.NetworkProbeReply, error) {
		var monitor *Monitor
		s.do(func() {
			s.requests++
			if h := s.hosts[n.Name[1]-'1']; !h.starved {
				monitor = h.monitor
			}
		})
		if monitor == nil {
			<-ctx.Done()
			return apiv1.NetworkProbeReply{}, ctx.Err()
		}
		return monitor.ProbeNetwork(ctx, q)
	}, CompareBridges: func(_ context.Context, q apiv1.BridgeCheck) (problems []string, err error) {
		s.do(func() {
			s.listens++
			h := s.hosts[n.Name[1]-'1']
			from := q.Bridges[0].MAC
			if err = h.listenErr; from == "" && !q.Backup {
				err = errors.New("it cannot listen")
			}
			if err == nil && from != "" && (from == s.held || !s.hosts[q.Host[1]-'1'].reaches(h)) {
				problems = []string{fmt.Sprint(h.name, " misses ", q.Bridges[0].Name, " ", q.Hear && q.Backup)}
			}
		})
		return problems, err
	}}
}

func (h *fakeHost) reaches(other *fakeHost) bool {
	return !h.mute && !other.deaf && h.island == other.island
}

func (h *fakeHost) broadcast(_ context.Context, nic hostnet.NIC) (bridges []apiv1.Bridge, err error) {
	h.site.do(func() {
		h.site.broadcasts++
		if err = h.readErr; nic.Tap != h.site.detached {
			bridges = []apiv1.Bridge{{Name: nic.Bridge}}
			if !nic.Filtered {
				bridges[0].MAC = nic.Tap
			}
		}
	})
	return bridges, err
}

// healths returns the health of each host's first part, or "-" if it has none.
func (s *site) healths() string {
	var list []string
	for _, h := range s.hosts {
		list = append(list, string(append(h.table.Parts(), core.Part{Health: "-"})[0].Health))
	}
	return strings.Join(list, " ")
}

func (s *site) after(d time.Duration, want string) {
	s.t.Helper()
	time.Sleep(d)
	if got := s.healths(); got != want {
		s.t.Fatalf("after %v: got %q, want %q", d, got, want)
	}
}

func (s *site) stays(d time.Duration, want string) {
	s.t.Helper()
	for range d / (100 * time.Millisecond) {
		s.after(100*time.Millisecond, want)
	}
}

func (h *fakeHost) start() {
	log := slog.New(slog.DiscardHandler)
	m := New(Config{Node: h.name, State: h.site.state, Host: h.site.host, Health: &h.table, Log: log})
	m.newDevices = h.devices
	h.site.do(func() { h.monitor = m })

	ctx, cancel := context.WithCancel(h.site.t.Context())
	var running sync.WaitGroup
	running.Go(func() { m.Run(ctx, h) })
	h.stop = func() { cancel(); running.Wait() }
}

func (h *fakeHost) devices() devices {
	return devices{h.readUplink, h.openWire, h.watchClients, h.overhears, h.broadcast}
}

func (h *fakeHost) setUplink(u hostnet.Uplink) { h.site.do(func() { h.uplink = u }) }
func (h *fakeHost) setSilent(silent bool)      { h.site.do(func() { h.deaf, h.mute = silent, silent }) }

func (h *fakeHost) NICs(_ context.Context, guest string) (nics []hostnet.NIC, err error) {
	h.site.do(func() {
		if err = h.libvirtErr; err == nil {
			for _, nic := range h.site.nics {
				nic.Tap = guest
				nics = append(nics, nic)
			}
		}
	})
	return nics, err
}

func (h *fakeHost) Bridge(_ context.Context, network string) (bridge string, err error) {
	h.site.do(func() { err = h.libvirtErr })
	if err != nil || network != "lan" || h.name == "h3" {
		return "", err
	}
	return "br0", nil
}

func (h *fakeHost) readUplink(_ context.Context, bridge string, _ int) (u hostnet.Uplink, err error) {
	if bridge == "br0" {
		h.site.do(func() { u, err = h.uplink, h.readErr })
	}
	return u, err
}

func (h *fakeHost) openWire(at hostnet.Access) (wire, error) {
	if at.Index < 0 {
		return nil, errors.New("no such device")
	}
	w := &fakeWire{host: h, counts: map[apiv1.ProbeAddress]uint64{}, replies: map[apiv1.ProbeAddress]uint64{}}
	h.site.do(func() {
		h.site.tokens++
		w.own = apiv1.ProbeAddress{MAC: h.name, Token: h.site.tokens}
		h.site.wires[w.own] = w
	})
	return w, nil
}

func (h *fakeHost) watchClients(string, []net.HardwareAddr) (clients, error) {
	h.site.do(func() { h.site.watchers++ })
	return &fakeClients{fakeHost: h}, nil
}

func (h *fakeHost) overhears(_ string, _ int, macs []string) (hears bool) {
	h.site.do(func() { hears = h.hearing && slices.Contains(macs, guestMAC.String()) })
	return hears
}

type fakeClients struct {
	*fakeHost
	last time.Time
}

func (c *fakeClients) lastFrame(net.HardwareAddr) time.Time { return c.last }

func (c *fakeClients) close() { c.site.do(func() { c.site.watchers-- }) }

func (c *fakeClients) served() (serving bool) {
	c.site.do(func() {
		if serving = c.serving; serving || c.receiving {
			c.last = time.Now()
		}
	})
	return serving
}

type fakeWire struct {
	host     *fakeHost
	own      apiv1.ProbeAddress
	counts   map[apiv1.ProbeAddress]uint64
	requests []apiv1.ProbeAddress
	replies  map[apiv1.ProbeAddress]uint64
}

func (w *fakeWire) address() apiv1.ProbeAddress { return w.own }
func (w *fakeWire) close()                      { w.host.site.do(func() { delete(w.host.site.wires, w.own) }) }

func (w *fakeWire) send(to apiv1.ProbeAddress, kind probeKind) {
	s := w.host.site
	s.do(func() {
		s.frames++
		switch other := s.wires[to]; {
		case other == nil, s.filtered, !w.host.reaches(other.host):
		case kind == counted:
			other.counts[w.own]++
		case kind == echoRequest:
			other.requests = append(other.requests, w.own)
		default:
			other.replies[w.own]++
		}
	})
}

func (w *fakeWire) echoes(sender apiv1.ProbeAddress) (replies uint64) {
	var waiting []apiv1.ProbeAddress
	w.host.site.do(func() {
		if replies = w.replies[sender]; !w.host.starved {
			waiting, w.requests = w.requests, nil
		}
	})
	for _, from := range waiting {
		w.send(from, echoReply)
	}
	return replies
}

func (w *fakeWire) received(from apiv1.ProbeAddress) (n uint64, _ error) {
	w.host.site.do(func() { n = w.counts[from] })
	return n, nil
}

var ownAddress, peerAddress = apiv1.ProbeAddress{MAC: "h1"}, apiv1.ProbeAddress{MAC: "h2"}

// stubWire has fixed results, and counts what it sends.
type stubWire struct {
	sent    int
	replies uint64
	err     error
}

func (*stubWire) address() apiv1.ProbeAddress                   { return ownAddress }
func (w *stubWire) send(apiv1.ProbeAddress, probeKind)          { w.sent++ }
func (w *stubWire) echoes(apiv1.ProbeAddress) uint64            { return w.replies }
func (w *stubWire) received(apiv1.ProbeAddress) (uint64, error) { return 0, w.err }
func (*stubWire) close()                                        {}

// idleWorker returns a worker without goroutines, on a host that has a link and no peers.
func idleWorker() (*worker, *fakeHost) {
	h := &fakeHost{site: &site{wires: map[apiv1.ProbeAddress]*fakeWire{}}, name: "h1", uplink: plugged}
	return &worker{
		Config:  &Config{Node: h.name, State: h.site.state, Health: &h.table, Log: slog.New(slog.DiscardHandler)},
		devices: h.devices(),
		name:    "br0", bridge: "br0", device: "eth1", users: users{macs: []net.HardwareAddr{guestMAC}},
	}, h
}
