package steer

import (
	"encoding/hex"
	"net"
	"net/netip"
	"testing"

	"github.com/gopacket/gopacket"
)

// built returns a frame whose construction cannot fail.
func built(frame []byte, err error) []byte {
	if err != nil {
		panic(err)
	}
	return frame
}

func checksum(b []byte) uint16 { return gopacket.FoldChecksum(gopacket.ComputeChecksum(b, 0)) }

// The expected bytes are those that release 07082d03 sends.
func TestFrameBytesAreStable(t *testing.T) {
	own := net.HardwareAddr{0x52, 0x54, 0, 1, 2, 3}
	v4, v6 := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("2001:db8::a:b0c")
	const solicitation = "3333ff0a0b0c02686173ff0086dd" +
		"6000000000203afffe80000000000000006861fffe73ff00ff0200000000000000000001ff0a0b0c" +
		"870074800000000020010db80000000000000000000a0b0c010102686173ff00"
	for _, c := range []struct {
		name  string
		frame []byte
		want  string
	}{
		{"gratuitous ARP", built(announcement(own, v4)),
			"ffffffffffff5254000102030806" + "0001080006040001525400010203c0000207000000000000c0000207"},
		{"ARP request", built(query(v4, false)),
			"ffffffffffff02686173ff000806" + "000108000604000102686173ff00a9fefffe000000000000c0000207"},
		{"ARP probe", built(query(v4, true)),
			"ffffffffffff02686173ff000806" + "000108000604000102686173ff0000000000000000000000c0000207"},
		{"advertisement", built(announcement(own, v6)), "33330000000152540001020386dd" +
			"6000000000203aff20010db80000000000000000000a0b0cff020000000000000000000000000001" +
			"880010a9a000000020010db80000000000000000000a0b0c0201525400010203"},
		{"solicitation", built(query(v6, false)), solicitation},
		{"solicitation as a probe", built(query(v6, true)), solicitation},
	} {
		if got := hex.EncodeToString(c.frame); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
