package hostnet

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// bridgeKind has the commands for one kind of bridge with VLANs.
type bridgeKind struct {
	create   string // creates br0 with the uplink eth1, which carries only VLAN 20, untagged
	dropVLAN string // takes eth1 out of that VLAN
	remove   string
}

// testBridgeKind takes a guest in VLAN 20 through what can happen to its bridge.
func testBridgeKind(host bridge.Host, openVSwitch bool, kind bridgeKind) {
	must, guest := host.Must, net.HardwareAddr{0x52, 0x54, 0, 0, 0, 1}
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "switch"}))
	host.Tap("vnet0", "")
	for _, port := range []Port{{VLAN: 20}, {Trunk: "20,30"}} {
		nics := []NIC{{Tap: "vnet0", MAC: guest.String(), Bridge: "br0", OpenVSwitch: openVSwitch, Port: port}}
		wantProblem := func(want string) {
			host.Helper()
			check.Until(host, "the problem is: "+want, func() bool {
				reach := Reach{Guest: "g1", NICs: nics}
				defer reach.Close()
				got, err := reach.Look(host.Context(), nil)
				return err == nil && strings.Contains(got, want) && (got == "") == (want == "")
			})
		}
		runScript(host, kind.create)
		host.Up("eth1", "switch", "vnet0")
		wantProblem("not attached")
		check.Until(host, "the tap is attached", func() bool { return Replug(nics) == nil })
		wantProblem("")

		once, cancel := context.WithCancel(host.Context())
		cancel()
		awaitFrame(host, "switch", "an announcement", func() {
			if err := announceNIC(once, nics[0], time.Now()); !errors.Is(err, context.Canceled) {
				must(err)
			}
		}, func(frame []byte) bool { return bytes.Equal(frame, rarpFrame(guest)) })
		bridges, err := Probe(host.Context(), nics[0])
		must(err)
		awaitFrame(host, "switch", "a probe", func() {}, func(frame []byte) bool {
			return net.HardwareAddr(frame[sourceOffset:etherTypeOffset]).String() == bridges[0].MAC
		})

		trunk := apiv1.Bridge{Name: "remote0", Local: "br0", VLAN: 20, Trunk: "30"}
		wantBackupProblem(host, trunk, "does not carry VLAN 30")

		must(netlink.LinkSetDown(host.Link("switch")))
		wantProblem("no carrier")
		host.Up("switch")
		runScript(host, kind.dropVLAN)
		wantProblem("does not carry VLAN 20")
		found, err := CheckBridges(host.Context(), apiv1.BridgeCheck{Host: "h1", Bridges: bridges})
		if err != nil || !strings.Contains(found.String(), "does not carry VLAN 20") {
			host.Errorf("as a backup host: got %q (%v), want a warning about the VLAN", found, err)
		}
		wantBackupProblem(host, bridges[0], "does not carry VLAN 20")
		runScript(host, kind.remove)
		wantBackupProblem(host, bridges[0], "there is no bridge br0")
		wantProblem("no longer exists")
	}
}

// wantBackupProblem checks what a backup host says about the bridge of a guest's host.
func wantBackupProblem(host bridge.Host, remote apiv1.Bridge, want string) {
	host.Helper()
	q := apiv1.BridgeCheck{Host: "h1", Bridges: []apiv1.Bridge{remote}, Hear: true, Backup: true}
	found, err := CheckBridges(host.Context(), q)
	if got := found.String(); err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
		host.Errorf("%+v: got %q (%v), want %q", remote, got, err, want)
	}
}

func TestOnlyAnAttachedTapIsProbed(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("virbr0")
	host.Tap("vnet0", "virbr0")
	host.Tap("vnetDetached", "")
	host.Tap("vnetDown", "virbr0")
	host.Up("vnet0", "vnetDetached")
	host.Must(netlink.LinkSetDown(host.Link("vnetDown")))
	for tap, want := range map[string]int{"vnet0": 1, "vnetDetached": 0, "vnetDown": 0, "gone": 0} {
		if got, err := Probe(t.Context(), NIC{Tap: tap, Bridge: "virbr0"}); len(got) != want || err != nil {
			t.Errorf("%s: got %+v (%v), want %d bridges", tap, got, err, want)
		}
	}
}

func TestUnheardAdvisesByTheUplink(t *testing.T) {
	for routed, want := range map[bool]string{false: "at h2 and h3; check that", true: "at h2 and h3: its bridge br0"} {
		if got := Unheard(apiv1.Bridge{Name: "br0", Routed: routed}, []string{"h3", "h2"}); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

func TestBackupHostNeedsAnUplinkOnlyIfTheGuestHasOne(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	wantBackupProblem(host, apiv1.Bridge{Name: "br0"}, "has no uplink")
	wantBackupProblem(host, apiv1.Bridge{Name: "br0", Routed: true}, "")
}

func TestReplugKeepsAGuestOutOfTheWrongVLAN(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	host.Tap("vnet0", "")
	err := Replug([]NIC{{Tap: "vnet0", Bridge: "br0", Port: Port{VLAN: 20}}})
	if err == nil || BridgeOf("vnet0") != "" {
		t.Errorf("got %v and the bridge %q, want an error and no bridge", err, BridgeOf("vnet0"))
	}
}

func TestIsolatedNetworkNeedsNoUplink(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("private")
	host.Tap("vnet0", "private")
	reach := Reach{NICs: []NIC{{Tap: "vnet0", Bridge: "private", HostLocal: true}}}
	if got, err := reach.Look(t.Context(), nil); got != "" || err != nil {
		t.Errorf("got %q (%v), want no problem", got, err)
	}
}
