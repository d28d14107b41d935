package steer

import (
	"net/netip"
	"testing"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
)

// TestYields checks that a guest whose host was partitioned hides itself once another member has taken over, and
// reports that.
func TestYields(t *testing.T) {
	for _, c := range []struct {
		what  string
		f     []byte
		yield bool
	}{
		{"the other member's announcement", built(announcement(mac(1), netip.MustParseAddr(shared))), true},
		{"and of IPv6", built(announcement(mac(1), netip.MustParseAddr(shared6))), true},
		{"a stranger's", built(announcement(someone, netip.MustParseAddr(shared))), false},
		{"an address that only the other one has", built(announcement(mac(1), netip.MustParseAddr(own))), false},
		{"its own, by another host", built(announcement(mac(0), netip.MustParseAddr(shared))), false},
		{"a hidden member's question", arp(1, mac(1), anyone, other), false},
	} {
		w := watch(t, nil)
		run(t, w.fromGuest, arp(2, mac(0), shared, client))
		run(t, w.fromGuest, nd(136, mac(0), shared6, client6, shared6))
		if verdict, _ := run(t, w.toGuest, c.f); verdict != bpf.Continue {
			t.Errorf("%s: got verdict %d, want Continue", c.what, verdict)
		}
		if s, err := w.Split(); err != nil || s.Hidden != c.yield {
			t.Errorf("%s: got Hidden = %v, %v, want %v", c.what, s.Hidden, err, c.yield)
		}
		want := map[bool]int32{true: bpf.Drop, false: bpf.Continue}[c.yield]
		if verdict, _ := run(t, w.fromGuest, arp(2, mac(0), shared, client)); verdict != want {
			t.Errorf("%s: then its answer gets %d", c.what, verdict)
		}
	}
}

// TestYieldsKnowingAll covers a guest that was visible until now, and has therefore seen all older flows begin. An
// unknown flow must have begun at the new visible member, and does not belong to the slot's previous owner.
func TestYieldsKnowingAll(t *testing.T) {
	w := watch(t, nil)
	run(t, w.fromGuest, arp(2, mac(0), shared, client))
	w.owner(1, 2)
	run(t, w.toGuest, built(announcement(mac(1), netip.MustParseAddr(shared))))
	w.want("the answer to a new flow", "to 1", testPacket(server, client, 6, tcp(80, 1000, syn|ack)...))
}
