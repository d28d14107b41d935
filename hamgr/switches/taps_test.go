package switches

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/test/bridge"
)

// TestSwitchAndTaps checks that a real switch and the programs on two members' taps agree on each flow: before the
// switch is programmed, afterwards, and when the slots return.
func TestSwitchAndTaps(t *testing.T) {
	w := newRealSwitch(t, "clients", "h1", "h2")
	macs := macs(2)[:1]
	var members []net.HardwareAddr
	for _, text := range macs[0] {
		mac, err := net.ParseMAC(text)
		must(t, err)
		members = append(members, mac)
	}
	split := steer.Split{}
	var tables []*steer.Tables
	taps := []string{"g0", "g1"}
	for i, tap := range taps {
		br, host := []string{"br1", "br2"}[i], []string{"h1", "h2"}[i]
		must(t, bridge.Make(br))
		l, err := netlink.LinkByName(br)
		must(t, err)
		must(t, netlink.LinkSetUp(l))
		w.sockets[tap], err = bridge.OpenTAP(tap)
		must(t, err)
		t.Cleanup(func() { unix.Close(w.sockets[tap]) })
		w.guests[tap] = macs[0][i]
		must(t, bridge.PlugIn(br, tap))
		must(t, bridge.PlugIn(br, host+"-host"))
		split.Hidden = i == 1
		must(t, steer.Attach(steer.Guest{Member: i, Host: byte(i),
			NICs: []steer.NIC{{Tap: tap, MAC: members[i], Members: members, Divided: true}}}, split))
		one, err := steer.Open([]string{tap})
		must(t, err)
		t.Cleanup(func() { one.Close() })
		tables = append(tables, one)
	}
	number := uint32(0)
	sent := func(from string, header int, f frame) uint32 {
		number++
		f.number = number
		_, err := unix.Write(w.sockets[from], append(make([]byte, header), f.bytes()...))
		must(t, err)
		return number
	}
	serves := map[frame]string{}
	begin := func(what string, want func(slot uint16) string) {
		t.Helper()
		for i := range 60 {
			f := frame{
				from: client, to: macs[0][0], proto: unix.IPPROTO_UDP, target: netip.MustParseAddrPort("10.1.0.1:53"),
			}
			if i%2 == 0 {
				f.proto, f.flags = unix.IPPROTO_TCP, 2
			}
			f.source = netip.AddrPortFrom(netip.MustParseAddr("10.0.0.1"), uint16(1024+2*len(serves)))
			slot := (f.source.Port() ^ f.target.Port()) >> 1 & 15
			at, _ := w.comes(sent("clients", 0, f), taps...)
			if at != want(slot) {
				t.Errorf("%s: a new flow of slot %d came to %s", what, slot, at)
			}
			f.flags = 0
			serves[f] = at
		}
	}
	goOn := func(what string) {
		t.Helper()
		for f, want := range serves {
			if at, _ := w.comes(sent("clients", 0, f), taps...); at != want {
				t.Errorf("%s: a flow of %s came to %s: %+v", what, want, at, f)
			}
			answer := f
			answer.from, answer.to, answer.source, answer.target = macs[0][map[string]int{"g0": 0,
				"g1": 1}[want]], client, f.target, f.source
			w.comes(sent(want, bridge.VnetHeader, answer), "clients")
		}
	}
	know := func(member, of int) {
		t.Helper()
		flows, err := tables[of].Flows(time.Hour)
		must(t, err)
		must(t, tables[member].Know(flows, of))
	}
	shared := func(slot uint16) string { return taps[slot/8] }
	tell := func(r Rules) {
		t.Helper()
		sw, err := Config{Kind: "openvswitch", Address: target}.Open()
		must(t, err)
		must(t, sw.Replace(t.Context(), "fw", r))
		w.vsctl("ovs-appctl", "-t", w.file("switch.ctl"), "revalidator/wait")
	}

	begin("one serves", func(uint16) string { return "g0" })
	goOn("one serves")

	g := Group{MACs: macs}
	for i := range split.Owner {
		split.Owner[i] = uint8(i / 8)
		g.Slots = append(g.Slots, i/8)
	}
	split.Hidden = false
	must(t, tables[0].Set(split))
	split.Hidden = true
	must(t, tables[1].Set(split))
	begin("without the switch", shared)
	goOn("without the switch")

	know(1, 0)
	split.Informed = true
	must(t, tables[1].Set(split))
	tell(g.Rules())
	_, before, _, err := tables[0].Packets()
	must(t, err)
	begin("with the switch", shared)
	if _, after, _, err := tables[0].Packets(); after != before || err != nil {
		t.Errorf("%d packets of new flows took the detour, %v", after-before, err)
	}
	goOn("with the switch")

	tell(Rules{})
	know(0, 1)
	must(t, tables[0].Set(steer.Split{Prev: split.Owner}))
	must(t, tables[1].Set(steer.Split{Prev: split.Owner, Hidden: true}))
	goOn("one serves again")
	begin("one serves again", func(uint16) string { return "g0" })
}
