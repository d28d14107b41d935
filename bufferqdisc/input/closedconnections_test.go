package input

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/bridge"
)

// segment returns a TCP frame between two machines.
func segment(v6 bool, flags byte, src, dst uint16) []byte {
	f := bridge.IPFrame(clientMAC, group, v6, 6, nil, 0, false)[vnetHeader:]
	tcp := f[len(f)-20:]
	binary.BigEndian.PutUint16(tcp, src)
	binary.BigEndian.PutUint16(tcp[2:], dst)
	tcp[13] = flags
	return f
}

// TestEndsOfConnections checks that closed connections are remembered for a few seconds, unless their ports are reused.
func TestEndsOfConnections(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		var e closedConnections
		for _, f := range [][]byte{
			segment(v6, syn, 1000, 80), segment(v6, 16, 1000, 80), // stays open
			segment(v6, fin|16, 1002, 80),
			segment(v6, rst, 1004, 80),
			segment(v6, fin|16, 1006, 80), segment(v6, syn, 1006, 80),
			segment(v6, fin|16, 80, 1008), // from the other end
			segment(v6, fin|16, 1010, 80)[:30],
		} {
			e.observe(f)
		}

		var ports []uint16
		for _, c := range e.all() {
			if c[0].Addr().Is6() != v6 || c[0].Addr() == (netip.Addr{}) {
				t.Errorf("got %v, want valid addresses with IPv6 = %v", c, v6)
			}
			ports = append(ports, max(c[0].Port(), c[1].Port()))
		}

		if slices.Sort(ports); !slices.Equal(ports, []uint16{1002, 1004, 1008}) {
			t.Errorf("IPv6 %v: got the closed ports %v, want 1002, 1004 and 1008", v6, ports)
		}
		e.since = time.Now().Add(-2 * closedRetention)
		e.observe(segment(v6, fin, 1012, 80))
		e.since = time.Now().Add(-2 * closedRetention)
		e.observe(segment(v6, fin, 1014, 80))
		if n := len(e.all()); n != 2 {
			t.Errorf("IPv6 %v: %d are kept", v6, n)
		}
	}
}
