package ethernet

import (
	"encoding/hex"
	"net"
	"net/netip"
	"testing"
)

func TestNeighbourFrames(t *testing.T) {
	mac := net.HardwareAddr{0x02, 0x68, 0x61, 0x73, 0xff, 0}
	own := net.HardwareAddr{0x52, 0x54, 0, 1, 2, 3}
	v4, v6 := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("2001:db8::a:b0c")
	for name, c := range map[string]struct {
		build func(net.HardwareAddr, netip.Addr) ([]byte, error)
		mac   net.HardwareAddr
		ip    netip.Addr
		vlan  int
		want  string
	}{
		"gratuitous ARP": {Announcement, own, v4, 0,
			"ffffffffffff525400010203" + "08060001080006040001525400010203c0000207000000000000c0000207"},
		"a tagged ARP probe": {Probe, mac, v4, 0x123,
			"ffffffffffff02686173ff00" + "81000123" + "0806000108000604000102686173ff0000000000000000000000c0000207"},
		"an advertisement": {Announcement, own, v6, 0, "33330000000152540001020386dd" +
			"6000000000203aff20010db80000000000000000000a0b0cff020000000000000000000000000001" +
			"880010a9a000000020010db80000000000000000000a0b0c0201525400010203"},
		"a solicitation": {Probe, mac, v6, 0, "3333ff0a0b0c02686173ff0086dd" +
			"6000000000203afffe80000000000000006861fffe73ff00ff0200000000000000000001ff0a0b0c" +
			"870074800000000020010db80000000000000000000a0b0c010102686173ff00"},
	} {
		frame, err := c.build(c.mac, c.ip)
		if got := hex.EncodeToString(InVLAN(frame, c.vlan)); err != nil || got != c.want {
			t.Errorf("%s: got %s (%v), want %s", name, got, err, c.want)
		}
	}
}
