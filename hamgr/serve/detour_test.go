package serve

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/netcheck"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/detour"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

func TestDetourPeers(t *testing.T) {
	var guest core.Protection
	guest.Primary, guest.Backup = "primary", "backup"
	s := core.State{
		Nodes: map[string]core.Node{"single": {Addr: "10.0.0.9"}}, Managers: map[string]string{"m1": "a", "m2": "b"},
		Protections: map[string]core.Protection{"g": guest},
	}
	for _, name := range []string{"m1", "m2", "primary", "backup", "empty"} {
		s.Nodes[name] = core.Node{Addr: "10.0.0.1", Second: "10.1.0.1"}
	}
	for self, want := range map[string]map[string]bool{
		"m1":      {"m2": false, "primary": false, "backup": false, "empty": true},
		"primary": {"m1": false, "m2": false, "backup": false, "empty": true},
		"backup":  {"m1": false, "m2": false, "primary": false, "empty": true},
		"empty":   {"m1": true, "m2": true, "primary": true, "backup": true},
	} {
		idle := map[string]bool{}
		for _, p := range detourPeers(self, s) {
			idle[p.Name] = p.Idle
		}
		if !maps.Equal(idle, want) {
			t.Errorf("%s: got the idle peers %v, want %v", self, idle, want)
		}
	}
}

// detourHost moves the test into a network namespace, and returns a configuration and a shell for it.
func detourHost(t *testing.T) (config.Config, func(script string)) {
	bridge.NewHost(t)
	cfg := config.Default()
	cfg.Addr, cfg.Second, cfg.DataDir = "10.0.0.1", "10.1.0.1", t.TempDir()
	return cfg, func(script string) {
		t.Helper()
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
}

func TestLeftoverRulesAreRemovedWithAnySettings(t *testing.T) {
	base, sh := detourHost(t)
	for reason, change := range map[string]func(*config.Config){
		"":            func(*config.Config) {},
		"is not set":  func(c *config.Config) { c.Second = "" },
		"is off":      func(c *config.Config) { c.SecondPathFallback = false },
		"IP versions": func(c *config.Config) { c.Second = "fd00::1" },
	} {
		n := &Node{
			Config: base, Log: slog.New(slog.DiscardHandler), Network: &netcheck.Network{},
			Endpoint: &transport.Endpoint{Identity: &identity.Identity{}},
		}
		change(&n.Config)
		sh("ip rule add priority 74 ipproto tcp dport 7400 protocol kernel table 740007400")
		closeDetours := n.openDetours(newAddressKeeper(n.Config, n.Log))
		sh("! ip rule | grep 7400")
		closeDetours()
		if got := n.Network.NoDetour; !strings.Contains(got, reason) || (n.Network.Detour != nil) != (reason == "") {
			t.Errorf("got the reason %q, want %q", got, reason)
		}
	}
}

func TestAddressThatLeavesWithTheCarrierIsHeld(t *testing.T) {
	cfg, sh := detourHost(t)
	sh("ip link set lo up; ip link add eth0 up type veth peer name switch; ip addr add 10.0.0.1/24 dev eth0")
	keeper := newAddressKeeper(cfg, Log(cfg))
	_, err := keeper.ensure(t.Context(), nil)
	check.Must(t, err)
	sh("ip addr flush dev eth0")
	if problem, err := keeper.ensure(t.Context(), nil); problem != "" || err != nil {
		t.Errorf("got %q and %v, want no advice to change the address", problem, err)
	}
	check.Must(t, transport.Usable(keeper.addr))
	if problem := newAddressKeeper(cfg, Log(cfg)).resume(); problem != "" {
		t.Errorf("got %q after a restart, want no problem", problem)
	}
	cfg.SecondPathFallback = false
	if newAddressKeeper(cfg, Log(cfg)).resume() == "" {
		t.Error("got no problem without detours, want the lost address")
	}
}

func TestRemovedAddressIsHeldUntilItIsKept(t *testing.T) {
	cfg, sh := detourHost(t)
	sh("ip link set lo up; ip link add eth0 up type veth peer name switch; ip link set switch up")
	keeper := newAddressKeeper(cfg, Log(cfg))
	for range 2 {
		sh("ip addr add 10.0.0.1/24 dev eth0")
		_, err := keeper.ensure(t.Context(), nil)
		check.Must(t, err)
		sh("ip addr flush dev eth0")
		keeper.holdForDetour()
		sh("ip addr del 10.0.0.1/32 dev lo")

		_, err = keeper.ensure(t.Context(), nil)
		check.Must(t, err)
		keeper.holdForDetour()
		sh("! ip addr show dev lo | grep 10.0.0.1")
	}
}

func TestAddressWithoutCarrierIsHeldAfterItsLossWasHandled(t *testing.T) {
	cfg, sh := detourHost(t)
	sh("ip link set lo up; ip link add eth0 up type veth peer name switch; ip addr add 10.0.0.1/24 dev eth0")
	keeper := newAddressKeeper(cfg, Log(cfg))
	_, err := keeper.ensure(t.Context(), nil)
	check.Must(t, err)
	sh("ip addr flush dev eth0")
	keeper.lossHandled.Store(true)
	keeper.holdForDetour()
	sh("ip addr del 10.0.0.1/32 dev lo")
}

func TestOnlyAFailureToHoldTheAddressIsLogged(t *testing.T) {
	cfg, sh := detourHost(t)
	sh("ip link add eth0 up type veth peer name switch; ip link set switch up; ip addr add 10.0.0.1/24 dev eth0")
	var log strings.Builder
	keeper := newAddressKeeper(cfg, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	_, err := keeper.ensure(t.Context(), nil)
	check.Must(t, err)
	for want, change := range []string{"ip addr flush dev eth0", "ip link set lo name renamed"} {
		sh(change)
		keeper.holdForDetour()
		if strings.Count(log.String(), "cannot keep the address") != want {
			t.Errorf("%s: got the log %q, want %d failures", change, log.String(), want)
		}
	}
}

// answeringDetour opens a Detour for host number i of two, and answers the probes of the other host.
func answeringDetour(host bridge.Host, i int) *detour.Detour {
	host.Enter()
	host.Up("lo", "eth0", "eth1")
	addr := func(network, i int) netip.Addr { return netip.AddrFrom4([4]byte{10, byte(network), 0, byte(i + 1)}) }
	for network, name := range []string{"eth0", "eth1"} {
		a, err := netlink.ParseAddr(addr(network, i).String() + "/24")
		host.Must(err)
		host.Must(netlink.AddrAdd(host.Link(name), a))
	}
	const port = 7400
	d, err := detour.Open(detour.Config{
		First: addr(0, i), Second: addr(1, i), Port: port, Key: []byte("key"), Interval: 20 * time.Millisecond,
		Log: slog.New(slog.DiscardHandler), KeepAddress: func() {},
	})
	host.Must(err)
	d.SetPeers([]detour.Peer{{Name: "peer", First: addr(0, 1-i), Second: addr(1, 1-i)}})
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr(0, i), port)))
	host.Must(err)
	host.Cleanup(func() {
		udp.Close()
		host.Must(d.Close())
	})
	go func() { // It ends with the socket.
		for b := make([]byte, 1<<11); ; {
			size, from, err := udp.ReadFromUDPAddrPort(b)
			if err != nil {
				return
			}
			if reply := d.Answer(b[:size], from); reply != nil {
				_, _ = udp.WriteToUDPAddrPort(reply, from)
			}
		}
	}()
	return d
}

func TestPeerIsListedOnceItAnswersOnEitherNetwork(t *testing.T) {
	oneStep, cancel := context.WithCancel(t.Context())
	cancel()
	for working := range 2 {
		a, b := bridge.NewHost(t), bridge.NewHost(t)
		cable, unplugged := fmt.Sprint("eth", working), fmt.Sprint("eth", 1-working)
		b.Must(netlink.LinkAdd(&netlink.Veth{
			LinkAttrs: bridge.Named(cable), PeerName: cable, PeerNamespace: netlink.NsFd(a.Space),
		}))
		for _, host := range []bridge.Host{a, b} {
			host.Enter()
			host.Must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named(unplugged), PeerName: "switch"}))
			host.Up("switch")
		}
		own, other := answeringDetour(a, 0), answeringDetour(b, 1)
		n := &Node{Network: &netcheck.Network{Detour: own}}

		a.Enter()
		own.Run(oneStep)
		if got := n.peerNetworks(); len(got) != 0 {
			t.Errorf("%s: got %v before any answer, want no peers", cable, got)
		}
		check.Until(t, "the peer answers on "+cable, func() bool {
			b.Enter()
			other.Run(oneStep)
			a.Enter()
			own.Run(oneStep)
			got, listed := n.peerNetworks()["peer"]
			return listed && got.First == (working == 0)
		})
		if got := n.peerNetworks()["peer"]; working == 0 && (got.Second || got.Detoured) {
			t.Errorf("got %+v, want an unusable second network", got)
		}
	}
}
