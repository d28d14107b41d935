package hostnet

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

var guestCard = net.HardwareAddr{0x52, 0x54, 0, 0, 0, 1}

// captured returns the frames from one MAC address that a socket or a tap has received since the last call.
func captured(fd int, from net.HardwareAddr) (all []gopacket.Packet) {
	_ = unix.SetNonblock(fd, true) // This fails only for a closed descriptor.
	for frame := make([]byte, 2000); ; {
		n, err := unix.Read(fd, frame)
		if err != nil {
			return all
		}
		if bytes.HasPrefix(frame[bridge.VnetHeader+sourceOffset:], from) {
			all = append(all, gopacket.NewPacket(frame[bridge.VnetHeader:n], layers.LayerTypeEthernet, gopacket.Default))
		}
	}
}

// The rules imitate those that libvirt applies until it knows a guest's address. TestSilentGuestsBehindFilters, in
// test/testbed, has the real ones.
func TestAnnouncementPassesAFilterThatIsStillLearning(t *testing.T) {
	only := func(rule string) string {
		return `nft 'table bridge t { chain t { type filter hook prerouting priority 0; ` +
			rule + ` accept; iifname vnet0 drop; }; }'`
	}
	for name, c := range map[string]struct {
		script                    string
		filtered, snooped, passes bool
	}{
		"no filter": {"true", false, false, true},
		"learning":  {only("ether type { ip, arp }"), true, false, true},
		"snooping":  {only("udp sport 68 udp dport 67"), true, true, true},
		"isolated":  {"for p in vnet0 eth1; do bridge link set dev $p isolated on; done", true, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newGuestHost(t)
			runScript(h.Host, c.script)
			nic := guestNIC
			nic.Filtered, nic.Snooped = c.filtered, c.snooped
			atSwitch, atTap := bridge.Socket(t, "switch", true), bridge.Socket(t, nic.Tap, true)

			h.Must(announceNIC(t.Context(), nic, time.Now()))
			if got := captured(atSwitch, guestCard); len(got) > 0 != c.passes {
				t.Errorf("the switch got %d frames from the guest's address, want some: %t", len(got), c.passes)
			}
			for _, p := range captured(atTap, guestCard) {
				ip, _ := p.NetworkLayer().(*layers.IPv4)
				udp, _ := p.TransportLayer().(*layers.UDP)
				if ip != nil && (!c.filtered || !ip.SrcIP.IsUnspecified() || udp.DstPort == dhcpServerPort != c.snooped) {
					t.Errorf("got %v, want no IP address, and no protocol that the filter does not need", p)
				}
			}
		})
	}
}

func TestFilteredInterfaceIsAnnouncedInEachVLAN(t *testing.T) {
	got := announcements(NIC{Filtered: true, Port: Port{Trunk: "20"}}, guestCard)
	rarp, udp := rarpFrame(guestCard), anonymousFrame(guestCard, false)
	if want := [][]byte{rarp, udp, withTag(rarp, 20), withTag(udp, 20)}; !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("got %x, want %x", got, want)
	}
}

func leaseOf(ip string, expires int64) apiv1.SourceAddress {
	return apiv1.SourceAddress{NIC: guestNIC.MAC, MAC: guestNIC.MAC, Lease: netip.MustParseAddr(ip), Expires: expires}
}

const leaseText = `9000000000 u-52:54:00:00:00:01 10.0.0.1 10.0.0.53
9000000000 u-52:54:00:00:00:01 10.0.0.2 10.0.0.53
9000000000 u-52:54:00:00:00:02 10.0.0.3 10.0.0.53
9000000000 other-52:54:00:00:00:01 10.0.0.4 10.0.0.53
1000000000 u-52:54:00:00:00:01 10.0.0.5 10.0.0.53
0 u-52:54:00:00:00:01 10.0.0.2 10.0.0.53
9000000600 U-52:54:00:00:00:01 10.0.0.1 10.0.0.53
18446744073709551615 u-52:54:00:00:00:01 10.0.0.6 10.0.0.53
never u-52:54:00:00:00:01 10.0.0.1 10.0.0.53
9000000000 u-52:54:00:00:00:01 fd00::7 10.0.0.53
9000000000 u-52:54:00:00:00:01 10.0.0.8`

func TestOnlyCurrentLeasesOfTheGuestAreListed(t *testing.T) {
	defer func(path string) { leaseFile = path }(leaseFile)
	leaseFile = t.TempDir() + "/leases"
	snooped := guestNIC
	snooped.Snooped = true
	expect := func(nic NIC, fails bool, want ...apiv1.SourceAddress) {
		t.Helper()
		if got, err := SnoopedLeases("u", []NIC{nic}); !slices.Equal(got, want) || err != nil != fails {
			t.Errorf("got %v and %v, want %v and an error: %t", got, err, want, fails)
		}
	}
	expect(snooped, false)
	check.Must(t, os.WriteFile(leaseFile, []byte(leaseText), 0o600))
	expect(snooped, false, leaseOf("10.0.0.1", 9000000600), leaseOf("10.0.0.6", math.MaxInt64))
	leaseFile = t.TempDir()
	expect(snooped, true)
	expect(guestNIC, false)
}

func FuzzParseLeases(f *testing.F) {
	f.Add(leaseText)
	f.Fuzz(func(t *testing.T, text string) {
		for _, l := range parseLeases(text, "u", guestNIC.MAC, time.Unix(2e9, 0)) {
			if !l.Lease.Is4() || l.Expires <= 2e9 {
				t.Errorf("got %+v, want a current lease of an IPv4 address", l)
			}
		}
	})
}

func TestLeasesAreGrantedAtTheNewTap(t *testing.T) {
	h := newGuestHost(t)
	nic, now := guestNIC, time.Now().Unix()
	ofOtherNIC := leaseOf("10.0.0.3", now+3600)
	ofOtherNIC.NIC = "52:54:00:00:00:02"
	used := []apiv1.SourceAddress{
		leaseOf("10.0.0.1", now+3600), leaseOf("10.0.0.2", now), ofOtherNIC, {NIC: nic.MAC, Expires: now + 3600},
	}
	atTap, atSwitch := h.qemu, bridge.Socket(t, "switch", true)
	h.Must(AnnounceAddresses(t.Context(), nic, used))
	if got := captured(atTap, querierMAC); len(got) > 0 {
		t.Errorf("got %v without DHCP snooping, want nothing", got)
	}

	nic.Snooped = true
	h.Must(AnnounceAddresses(t.Context(), nic, used))
	got := captured(atTap, querierMAC)
	if len(got) != 1 || len(captured(atSwitch, querierMAC)) > 0 {
		t.Fatalf("got %v, want one acknowledgement, and only at the tap", got)
	}
	ack := got[0].Layer(layers.LayerTypeDHCPv4).(*layers.DHCPv4)
	seconds := int64(binary.BigEndian.Uint32(ack.Options[1].Data))
	if ack.YourClientIP.String() != "10.0.0.1" || !bytes.Equal(ack.ClientHWAddr, guestCard) ||
		seconds > 3600 || seconds < now+3600-time.Now().Unix() {
		t.Errorf("got %v, want the rest of the lease of 10.0.0.1", got[0])
	}

	h.Must(input.Cut([]string{nic.Tap}))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if grantLeases(ctx, nic, used) == nil {
		t.Error("got no error for a tap that stays muted")
	}
	if nic.Tap = "gone"; grantLeases(t.Context(), nic, used) == nil {
		t.Error("got no error for a missing tap")
	}
}

func TestGuestWithoutLeasesNeedsNoTap(t *testing.T) {
	check.Must(t, grantLeases(t.Context(), NIC{Tap: "gone", MAC: guestNIC.MAC, Snooped: true}, nil))
}

func TestLeasesWaitForAMutedTapAndLeaveNoSocket(t *testing.T) {
	h, nic := newGuestHost(t), guestNIC
	nic.Snooped = true
	h.Must(input.Cut([]string{nic.Tap}))
	sockets := func() int {
		table, err := os.ReadFile("/proc/thread-self/net/packet")
		h.Must(err)
		return bytes.Count(table, []byte("\n"))
	}
	before := sockets()

	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := grantLeases(ctx, nic, []apiv1.SourceAddress{leaseOf("10.0.0.1", math.MaxInt64)}); err == nil || ctx.Err() == nil {
		t.Errorf("got %v and the context's error %v, want attempts until the context ends", err, ctx.Err())
	}
	if got := sockets(); got > before {
		t.Errorf("got %d more packet sockets, want none", got-before)
	}
}
