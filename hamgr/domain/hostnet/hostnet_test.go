package hostnet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/test/bridge"
)

// forward has the firewall of this network namespace accept or drop all packets of a family that are forwarded.
func forward(t *testing.T, family, policy string) {
	t.Helper()
	rules := fmt.Sprintf("table %s t { chain t { type filter hook forward priority 0; policy %s; }; }", family, policy)
	if out, err := exec.Command("nft", rules).CombinedOutput(); err != nil {
		t.Fatalf("nft %s: %v: %s", rules, err, out)
	}
}

// TestFilters: what a firewall drops between the ports of a bridge is found by trying, with what helps; and nothing stays.
func TestFilters(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Bridge("br0")
	before, err := bridge.Traces()
	must(err)
	try := func(what, want string) {
		t.Helper()
		if got, err := Filters(t.Context(), "br0"); err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q, %v", what, got, err)
		}
	}
	try("no firewall", "")
	for _, c := range []struct {
		what    string
		family  string
		setting string // by which the rules apply to bridged packets
		want    string
	}{
		{"as with Docker", "ip", "bridge-nf-call-iptables", "drops IPv4 packets"},
		{"IPv6", "ip6", "bridge-nf-call-ip6tables", "drops IPv6 packets"},
		{"rules for bridges", "bridge", "", "a bridge filter"},
	} {
		forward(t, c.family, "drop")
		if c.setting != "" {
			path := "/proc/sys/net/bridge/" + c.setting
			if _, err := os.Stat(path); err != nil {
				t.Skip("this kernel has no br_netfilter:", err)
			}
			must(os.WriteFile(path, []byte("1"), 0))
			try(c.what, c.want)
			must(os.WriteFile(path, []byte("0"), 0)) // the advice
			try(c.what+", after the advice", "")
			must(os.WriteFile(path, []byte("1"), 0))
		} else {
			try(c.what, c.want)
		}
		forward(t, c.family, "accept")
		try(c.what+", accepted", "")
	}
	if after, err := bridge.Traces(); err != nil || after != before {
		t.Errorf("%s is there, %v; before: %s", after, err, before)
	}
}

// TestPackets: a guest is cut off when what is sent to it arrives here and does not get through, and not before; that ends when the cause is mended, and
// also when packets come through.
func TestPackets(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Bridge("br0")
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "switch"}))
	must(bridge.PlugIn("br0", "eth1"))
	qemu := host.Tap("vnet0", "br0")
	host.Up("switch")
	network, err := rtnl.Interface("switch")
	must(err)
	out, err := packet.Listen(network, packet.Raw, unix.ETH_P_ALL, nil)
	must(err)
	defer out.Close()
	guest, client := net.HardwareAddr{2, 0, 0, 0, 0, 1}, net.HardwareAddr{2, 0, 0, 0, 0, 2}
	arrive := func() {
		for range minDropped {
			_, err := out.WriteTo(bridge.IPFrame(client, guest, false, unix.IPPROTO_UDP, nil, 0, false)[bridge.VnetHeader:], &packet.Addr{HardwareAddr: guest})
			must(err)
		}
	}
	call := "/proc/sys/net/bridge/bridge-nf-call-iptables"
	if _, err := os.Stat(call); err != nil {
		t.Skip("this kernel has no br_netfilter:", err)
	}
	must(os.WriteFile(call, []byte("1"), 0))
	reach := Reach{Guest: "g1", NICs: []NIC{{Tap: "vnet0", MAC: guest.String(), Bridge: "br0"}}}
	defer reach.Close()
	for _, c := range []struct {
		what string
		do   func()
		want string
	}{
		{"it begins", func() {}, ""},
		{"it boots, and its bridge looks for it where it was", func() {
			must(addForwardingEntry(host.Link("eth1"), guest))
			arrive()
		}, ""},
		{"it sends something, and nobody else does", func() {
			forward(t, "ip", "drop")
			_, err := unix.Write(qemu, bridge.IPFrame(guest, client, false, unix.IPPROTO_UDP, nil, 0, false))
			must(err)
		}, ""},
		{"the firewall drops what is sent", arrive, "vnet0: the firewall drops IPv4 packets that br0 forwards"},
		{"it does still", func() { reach.monitors[0].testedAt = time.Time{} }, "the firewall drops"},
		{"the firewall is mended, and nobody sends anything", func() { forward(t, "ip", "accept"); reach.monitors[0].testedAt = time.Time{} }, ""},
		{"the ports are isolated", func() {
			for _, name := range []string{"eth1", "vnet0"} {
				link, err := netlink.LinkByName(name)
				must(err)
				must(netlink.LinkSetIsolated(link, true))
			}
			reach.monitors[0].testedAt = time.Time{}
			arrive()
		}, "bridge link set dev eth1 isolated off"},
		{"they are still", func() { reach.monitors[0].testedAt = time.Time{} }, "bridge link set dev eth1 isolated off"},
		{"packets get through", func() {
			link, err := netlink.LinkByName("eth1")
			must(err)
			must(netlink.LinkSetIsolated(link, false))
			arrive()
		}, ""},
		{"a firewall drops some of them", func() { forward(t, "ip", "drop"); arrive() }, ""},
	} {
		c.do()
		for until := time.Now().Add(10 * time.Second); ; { // packets may take a moment
			got, err := reach.Look(t.Context(), nil)
			must(err)
			if strings.Contains(got, c.want) && (got == "") == (c.want == "") {
				break
			}
			if time.Now().After(until) {
				t.Fatalf("%s: %q", c.what, got)
			}
		}
	}
}

// TestCheckBridges: what would cut a guest off on another host is found before it moves there.
func TestCheckBridges(t *testing.T) {
	backup := bridge.NewHost(t)
	must, named := backup.Must, backup.Link
	backup.Bridge("br0")
	primary := bridge.NewHost(t)
	primary.Bridge("br0")
	primary.Tap("vnet0", "br0")
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "eth1", PeerNamespace: netlink.NsFd(backup.Space)}))
	must(bridge.PlugIn("br0", "eth1"))
	backup.Enter()
	must(netlink.LinkSetUp(named("eth1")))
	must(bridge.PlugIn("br0", "eth1"))
	primary.Enter()
	theirs, err := Bridges(t.Context(), []NIC{{Tap: "vnet0", Bridge: "br0"}})
	if err != nil || len(theirs) != 1 || theirs[0].MAC == "" || theirs[0].Filters != "" {
		t.Fatalf("%+v, %v", theirs, err)
	}
	backup.Enter()
	hears := func(what string, want int) {
		t.Helper()
		if deaf, err := CheckBridges(t.Context(), apiv1.BridgeCheck{Host: "h1", Bridges: theirs, Hear: true}); err != nil || len(deaf) != want {
			t.Errorf("%s: %q, %v", what, deaf, err)
		}
	}
	hears("the same network", 0)
	for _, c := range []struct {
		what string
		do   func()
		want string
	}{
		{"the same", func() {}, ""},
		{"a firewall", func() { forward(t, "bridge", "drop") }, "may make it unreachable: a bridge filter"},
		{"a smaller MTU", func() { forward(t, "bridge", "accept"); must(netlink.LinkSetMTU(named("br0"), 1400)) }, "an MTU of 1400 on br0, but h1 has 1500"},
		{"another network", func() {
			must(netlink.LinkSetMTU(named("br0"), 1500))
			must(netlink.LinkSetNoMaster(named("eth1")))
			must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth2"), PeerName: "elsewhere"}))
			must(netlink.LinkSetUp(named("elsewhere")))
			must(bridge.PlugIn("br0", "eth2"))
		}, "br0 receives none of the probes that h1 sends from its br0; check that the switch has eth2 in the same VLAN"},
		{"no way out", func() { must(netlink.LinkSetNoMaster(named("eth2"))) }, "has no uplink"},
	} {
		c.do()
		got, err := CheckBridges(t.Context(), apiv1.BridgeCheck{Host: "h1", Bridges: theirs})
		if all := got.String(); err != nil || !strings.Contains(all, c.want) || (all == "") != (c.want == "") || len(got) > 1 {
			t.Errorf("%s: %q, %v", c.what, got, err)
		}
	}
}

// TestUnreachable: whatever somebody does to the network of a host, the guest that nobody can reach any more is found, with
// what helps; and nothing is said of one that can be reached.
func TestUnreachable(t *testing.T) {
	host := bridge.NewHost(t)
	must, link := host.Must, host.Link
	host.Bridge("br0")
	host.Tap("vnet0", "br0")
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "switch"}))
	must(netlink.LinkSetUp(link("switch")))
	must(bridge.PlugIn("br0", "eth1"))
	for _, other := range []string{"vnet7", TapPrefix + "000000000"} { // of other guests
		host.Tap(other, "br0")
	}
	host.Tap("named-by-owner", "br0")
	must(netlink.LinkSetHardwareAddr(link("named-by-owner"), []byte{0xfe, 0x54, 0, 1, 2, 3}))
	address, err := netlink.ParseAddr("192.0.2.1/24")
	must(err)
	n := NIC{Tap: "vnet0", Bridge: "br0"}
	for _, c := range []struct {
		what string
		do   func()
		want string // part of what is said; empty: nothing is
	}{
		{"all is well", func() {}, ""},
		{"the cable is pulled", func() { must(netlink.LinkSetDown(link("switch"))) }, "ip link set eth1 up"},
		{"no uplink", func() { must(netlink.LinkSetNoMaster(link("eth1"))) }, "ip link set DEVICE master br0"},
		{"the host routes", func() { must(netlink.AddrAdd(link("br0"), address)) }, ""},
		{"the bridge is down", func() { must(netlink.LinkSetDown(link("br0"))) }, "ip link set br0 up"},
		{"the tap is down", func() { must(netlink.LinkSetUp(link("br0"))); must(netlink.LinkSetDown(link("vnet0"))) }, "ip link set vnet0 up"},
		{"the tap was taken out", func() { must(netlink.LinkSetUp(link("vnet0"))); must(netlink.LinkSetNoMaster(link("vnet0"))) }, "ip link set vnet0 master br0"},
		{"libvirt had configured its port", func() { n.Configured = true }, "restart the guest"},
		{"the bridge is gone", func() { must(netlink.LinkDel(link("br0"))) }, "its bridge br0 no longer exists"},
		{"libvirt does not know where it leads", func() { n.Bridge = "" }, ""},
		{"the guest has ended", func() { n.Tap = "vnet1" }, ""},
	} {
		c.do()
		reach := Reach{Guest: "g1", NICs: []NIC{n}}
		if got, err := reach.Look(t.Context(), nil); err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, %v", c.what, got, err)
		}
		reach.Close()
	}
}

// TestAnnounce: of a guest that came here from another host its bridge knows at once.
func TestAnnounce(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Bridge("br0")
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("up"), PeerName: "switch"}))
	host.Tap("tap0", "br0")
	must(bridge.PlugIn("br0", "up"))
	host.Up("switch")
	guest := net.HardwareAddr{0x52, 0x54, 0, 0x78, 0, 1}
	must(netlink.NeighSet(&netlink.Neigh{ // where the guest was
		LinkIndex: host.Link("up").Attrs().Index, Family: unix.AF_BRIDGE, State: netlink.NUD_REACHABLE, Flags: netlink.NTF_MASTER, HardwareAddr: guest,
	}))

	gateway := net.IPv4(192, 168, 122, 1).To4()
	br := host.Link("br0")
	must(netlink.AddrAdd(br, &netlink.Addr{IPNet: &net.IPNet{IP: gateway, Mask: net.CIDRMask(24, 32)}}))
	far, err := net.InterfaceByName("switch")
	must(err)
	heard, err := packet.Listen(far, packet.Raw, unix.ETH_P_ARP, nil)
	must(err)
	defer heard.Close()

	ctx, cancel := context.WithCancel(t.Context())
	cancel() // once is enough
	if err := Announce(ctx, "tap0", guest.String(), time.Now()); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	known, err := netlink.NeighList(host.Link("tap0").Attrs().Index, unix.AF_BRIDGE)
	must(err)
	if !slices.ContainsFunc(known, func(n netlink.Neigh) bool { return n.HardwareAddr.String() == guest.String() }) {
		t.Errorf("at the guest's tap the bridge knows only %v", known)
	}
	must(heard.SetReadDeadline(time.Now().Add(time.Minute)))
	frame, want := make([]byte, 100), append(slices.Clone(br.Attrs().HardwareAddr), gateway...)
	for !bytes.Equal(frame[22:32], want) { // sender, RFC 826
		if _, _, err := heard.ReadFrom(frame); err != nil {
			t.Fatalf("nobody learned where the gateway of this host's guests is: %v", err)
		}
	}
}

// TestReplug: a standby whose bridge was made anew has a network again when it is restored.
func TestReplug(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Tap("tap0", "")
	nics := []NIC{{Tap: "tap0", Bridge: "br0"}}
	if Replug(nics) == nil {
		t.Error("there is no bridge, and no error")
	}
	must(bridge.Make("br0"))
	must(Replug(nics))
	if got := BridgeOf("tap0"); got != "br0" {
		t.Errorf("the tap is in bridge %q", got)
	}
}

// TestAnnouncedInTime: a hamgr that stood still does not say where the guest was.
func TestAnnouncedInTime(t *testing.T) {
	for still, want := range map[time.Duration]int{0: 4, 200 * time.Millisecond: 3, announceWindow: 1} {
		synctest.Test(t, func(t *testing.T) {
			sent := 0
			err := repeatAnnouncement(t.Context(), time.Now(), func() error {
				if sent++; sent == 1 {
					time.Sleep(still)
				}
				return nil
			})
			if err != nil || sent != want {
				t.Errorf("stopped for %v, it was announced %d times instead of %d: %v", still, sent, want, err)
			}
		})
	}
	if err := repeatAnnouncement(t.Context(), time.Now().Add(-announceWindow), func() error { return errors.New("sent") }); err != nil {
		t.Error("stopped before it was announced: ", err)
	}
}
