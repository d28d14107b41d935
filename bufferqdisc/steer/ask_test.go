package steer

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
)

// TestAsk: a hidden guest gets the question whether it has an address, and its host alone the answer.
func TestAsk(t *testing.T) {
	me := mac(1)
	from := linkLocal(queryMAC)
	for _, c := range []struct {
		address  string
		probe    bool
		question []byte
		answer   []byte
	}{
		{shared, false, arp(1, queryMAC, "169.254.255.254", shared), arp(2, me, shared, "169.254.255.254")},
		{shared, true, arp(1, queryMAC, anyone, shared), arp(2, me, shared, anyone)},
		{shared6, false, nil, nd(136, me, shared6, netip.AddrFrom16(from).String(), shared6)},
	} {
		w := hide(t)
		a := netip.MustParseAddr(c.address)
		q := built(query(a, c.probe))
		if c.question != nil && string(q) != string(c.question) || c.question == nil && !rightSum(q) {
			t.Errorf("%s: %x, not %x", a, q, c.question)
		}
		if verdict, out := run(t, w.toGuest, q); verdict != bpf.Continue || string(out) != string(q) {
			t.Errorf("%s: the guest does not get the question: %d, %x", a, verdict, out)
		}
		if verdict, _ := run(t, w.fromGuest, c.answer); verdict != bpf.Drop {
			t.Errorf("%s: others hear the answer", a)
		}
		said, err := w.Addresses()
		if err != nil || !slices.Equal(said["tap"], []netip.Addr{a}) {
			t.Errorf("%s: noted is %v, %v", a, said, err)
		}
		backup := watch(t, nil)
		must(t, backup.Say("tap", said["tap"]))
		if again, err := backup.Addresses(); err != nil || !slices.Equal(again["tap"], said["tap"]) {
			t.Errorf("the backup knows %v, %v", again, err)
		}
	}
}
