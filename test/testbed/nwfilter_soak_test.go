//go:build soak

package testbed

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/mdlayher/packet"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet/tickle"
	"github.com/hamgr/hamgr/internal/ethernet"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/netspace"
)

// filterRef returns a reference to one of libvirt's network filters. Each parameter has the form NAME=VALUE.
func filterRef(filter string, parameters ...string) string {
	text := fmt.Sprintf("<filterref filter=%q>", filter)
	for _, p := range parameters {
		name, value, _ := strings.Cut(p, "=")
		text += fmt.Sprintf("<parameter name=%q value=%q/>", name, value)
	}
	return text + "</filterref>"
}

// startFiltered boots a guest on h1, with a filterRef on its interface.
func startFiltered(t *testing.T, b *Bed, g image.Guest, filter string) {
	t.Helper()
	must(t, b.WriteDomain(g))
	must(t, b.makeDisks(t.Context(), "h1", g))
	onHost(t, b, "h1", fmt.Sprintf(`sed 's,</interface>,%s&,' /opt/hamgr/guest/%s.xml >/tmp/guest.xml &&
virsh -q define /tmp/guest.xml && virsh -q start %[2]s`, filter, g.Name))
}

// wantPermitted waits until libvirt has activated a rule for a source address. It avoids ebtables -L, which makes
// concurrent changes fail, so that libvirt takes the tap down.
func wantPermitted(t *testing.T, b *Bed, host, address string) {
	t.Helper()
	awaitOn(t, b, host, "ebtables-save | grep -e '-A I-.*--ip-src "+address+" '")
}

// leaseAddress plays a DHCP server that grants a guest its address for an hour.
func leaseAddress(t *testing.T, b *Bed, g image.Guest) {
	t.Helper()
	card, err := net.ParseMAC(g.MAC)
	must(t, err)
	ack, err := dhcpv4.New(dhcpv4.WithHwAddr(card), dhcpv4.WithYourIP(net.ParseIP(addressOf(g))),
		dhcpv4.WithMessageType(dhcpv4.MessageTypeAck), dhcpv4.WithLeaseTime(3600))
	must(t, err)
	ack.OpCode = dhcpv4.OpcodeBootReply
	b.inClient(t, func() error {
		device, err := net.InterfaceByName("eth1")
		if err != nil {
			return err
		}
		ip := &layers.IPv4{Version: 4, TTL: 1, Protocol: layers.IPProtocolUDP, SrcIP: net.IPv4(10, 78, 0, 53), DstIP: net.IPv4bcast}
		udp := &layers.UDP{SrcPort: dhcpv4.ServerPort, DstPort: dhcpv4.ClientPort}
		must(t, udp.SetNetworkLayerForChecksum(ip))
		header := layers.Ethernet{SrcMAC: device.HardwareAddr, DstMAC: card, EthernetType: layers.EthernetTypeIPv4}
		frame, err := ethernet.Frame(header, ip, udp, gopacket.Payload(ack.ToBytes()))
		must(t, err)
		socket, err := packet.Listen(device, packet.Raw, 0, nil)
		if err != nil {
			return err
		}
		defer socket.Close()
		_, err = socket.WriteTo(frame, &packet.Addr{HardwareAddr: card})
		return err
	})
}

// TestSilentGuestsBehindFilters checks that a client reaches guests behind libvirt's filters as soon after a failover
// as their twin without one. The guests only answer pings, the client sends no broadcasts, and the failed host's port
// keeps its link. So only hamgr's announcements can redirect the switch.
func TestSilentGuestsBehindFilters(t *testing.T) {
	const (
		limit = 30 * time.Second // A switch would forget the old port after five minutes.
		slack = 2 * time.Second
		// snoopingSlack also covers the dozens of processes with which libvirt applies a lease.
		snoopingSlack = 6 * time.Second
	)
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	must(t, image.BuildEcho(t.Context(), b.Out+"/guest"))
	client := strings.TrimSpace(saidOn(t, b, "client", "cat /sys/class/net/eth1/address"))
	filters := []struct{ name, ref string }{
		{"twin", ""},
		{"fixed", filterRef("clean-traffic", "IP=10.78.0.111")},
		{"learned", filterRef("clean-traffic", "CTRL_IP_LEARNING=any")},
		{"snooped", filterRef("clean-traffic", "CTRL_IP_LEARNING=dhcp")},
		{"gateway", filterRef("clean-traffic-gateway", "GATEWAY_MAC="+client)},
		{"no-broadcast", filterRef("no-mac-broadcast")},
	}
	var guests []image.Guest
	for i, f := range filters {
		g := image.Guest{
			Name: f.name, Echo: true, MemoryMiB: image.EchoMiB,
			MAC: fmt.Sprintf("52:54:00:78:01:%02x", 110+i), IP: fmt.Sprintf("10.78.0.%d/24", 110+i),
		}
		guests = append(guests, g)
		startFiltered(t, b, g, f.ref)
		onHost(t, b, "client", "ip neigh replace "+addressOf(g)+" lladdr "+g.MAC+" dev eth1 nud permanent")
		if g.Name == "snooped" {
			leaseAddress(t, b, g)
		}
		must(t, b.WaitPing(t.Context(), addressOf(g)))
		tell(t, b, "h1", "protect", g.Name)
	}
	allProtected := func(generation uint64) {
		_, err := b.WaitStatus(t.Context(), "h3", awaitLimit, "all guests are protected",
			func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
				return !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool {
					return p.Phase != core.Protected || p.Generation < generation
				})
			})
		must(t, err)
	}
	allProtected(1)

	_, err := b.Host("h1").Isolate()
	must(t, err)
	var pings sync.WaitGroup
	answered := make([]time.Time, len(guests))
	for i, g := range guests {
		pings.Go(func() {
			// With a deadline, ping continues until it has an answer.
			if _, err := b.Run(t.Context(), "client", fmt.Sprint("ping -c1 -i0.1 -w", limit.Seconds(), " ", addressOf(g))); err == nil {
				answered[i] = time.Now()
			}
		})
	}
	pings.Wait()

	events, err := b.Events(t.Context(), "h3")
	must(t, err)
	var ofTwin time.Duration
	restoredOn := map[string]string{}
	for i, g := range guests {
		at := slices.IndexFunc(events, func(e core.Event) bool { return e.Domain == g.Name && e.Kind == core.Restored })
		if at < 0 || answered[i].IsZero() {
			t.Errorf("%s: got no answer within %v; it was restored: %t", g.Name, limit, at >= 0)
			continue
		}
		restoredOn[g.Name] = events[at].Node
		delay, allowed := answered[i].Sub(b.Time(events[at].Time)), slack
		t.Logf("%s answered %v after its restore", g.Name, delay.Round(time.Millisecond))
		switch g.Name {
		case "twin":
			ofTwin = max(delay, 0)
		case "snooped":
			allowed = snoopingSlack
		}
		if delay > ofTwin+allowed {
			t.Errorf("%s: got a delay of %v, want at most %v more than the twin's %v", g.Name, delay, allowed, ofTwin)
		}
	}
	if t.Failed() {
		return
	}

	// The filters still apply, and the lease follows the guest again.
	for _, g := range guests[1:4] {
		wantPermitted(t, b, restoredOn[g.Name], addressOf(g))
		must(t, b.WaitPing(t.Context(), addressOf(g)))
	}
	allProtected(2)
	order(t, b, "h3", "move", "snooped", "--yes")
	onHost(t, b, "client", fmt.Sprint("ping -c1 -i0.1 -w", limit.Seconds(), " 10.78.0.113"))
}

// TestTicklesBehindAFilter checks that an idle client's connection is reset after a boot, and that libvirt does not
// learn an address which the guest had only before the boot.
func TestTicklesBehindAFilter(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	g := b.g1(128)
	g.Disks = []image.Disk{{}}
	startFiltered(t, b, g, filterRef("clean-traffic"))
	must(t, b.waitLedger(t.Context()))
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := protectedNow(t, b)
	conn, err := b.dialFromClient(t.Context(), "tcp", guestAddr+":7000")
	must(t, err)
	defer conn.Close()
	must(t, conn.(interface{ SetKeepAlive(bool) error }).SetKeepAlive(false))
	awaitOn(t, b, p.Backup, fmt.Sprintf("grep -qr '%s' %s/connections", conn.LocalAddr(), DataDir))

	former := apiv1.Connection{
		Guest: netip.MustParseAddrPort("10.78.0.99:7000"), Peer: netip.MustParseAddrPort(conn.LocalAddr().String()),
		MAC: g.MAC, Via: strings.TrimSpace(saidOn(t, b, "client", "cat /sys/class/net/eth1/address")),
	}
	tap := strings.Fields(saidOn(t, b, p.Primary, "virsh -q domiflist g1"))[0]
	segment, err := tickle.Frame(former)
	must(t, err)
	must(t, netspace.Of(b.Host(p.Primary).Pid(), func() error {
		asGuest, err := input.Inject(tap)
		if err != nil {
			return err
		}
		defer asGuest.Close()
		_, err = asGuest.Write(segment)
		return err
	}))
	awaitOn(t, b, p.Backup, fmt.Sprintf("grep -qr '%s' %s/connections", former.Guest, DataDir))

	powerOff(t, b, p.Primary)
	runsOn(t, b, p.Backup)
	must(t, conn.SetDeadline(time.Now().Add(awaitLimit)))
	if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got error %v, want %v", err, syscall.ECONNRESET)
	}
	wantPermitted(t, b, p.Backup, guestAddr)
	must(t, b.waitLedger(t.Context()))
}
