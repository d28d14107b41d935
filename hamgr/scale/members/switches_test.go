package members

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestStraight checks that switches get rules only for a group that shares its flows, on the networks that are divided,
// and while its slots are stable.
func TestStraight(t *testing.T) {
	nics := []virt.NIC{{Tap: "vnet0", Bridge: "br0", Network: "lan"}, {Tap: "vnet1", Bridge: "br1", Network: "wan"}}
	for what, c := range map[string]struct {
		change func(*core.ScaleGroup)
		want   int
	}{
		"shared": {func(*core.ScaleGroup) {}, 4},
		"a NAT":  {func(g *core.ScaleGroup) { g.ClientSide = "lan" }, 1},
		"alone": {func(g *core.ScaleGroup) {
			g.Serve, g.Slots = []int{0}, make([]int, core.ScaleSlots)
		}, 0},
		"slots are to move":      {func(g *core.ScaleGroup) { g.Serve = []int{0} }, 0},
		"a replacement":          {func(g *core.ScaleGroup) { g.Replacing = true }, 0},
		"nobody has heard of it": {func(g *core.ScaleGroup) { g.Announced = false }, 0},
	} {
		g := group()
		g.Members[0].Own = []string{"192.0.2.6"}
		c.change(&g)
		r, err := switchRules(g, nics, time.Now())
		if err != nil || len(r.Rules) != c.want {
			t.Errorf("%s: got %+v, %v, want %d rules", what, r, err, c.want)
		}
		if c.want == 0 {
			continue
		}
		one := r.Rules[0]
		if one.Heard != "52:54:00:00:00:01" || one.Member != "52:54:00:00:00:02" ||
			!slices.Equal(r.Own, []netip.Addr{netip.MustParseAddr("192.0.2.6")}) {
			t.Errorf("%s: got %+v, want rules from member 1 to member 2 that exempt the own address", what, r)
		}
	}

	if _, err := switchRules(group(), nics[:1], time.Now()); err == nil {
		t.Error("one of its cards is missing")
	}
	if got := hiddenOwners(group()); !slices.Equal(got, []int{1}) {
		t.Errorf("%v get flows by a switch", got)
	}
}

// TestSilentSwitch checks that the taps follow the managers' state while a switch is unreachable, and that the error is
// reported. The switch is programmed when it returns.
func TestSilentSwitch(t *testing.T) {
	n, h := newNetwork(t, 1), handover{}
	n.dead = true
	n.g.Slots = slices.Repeat([]int{0, 1}, core.ScaleSlots/2)
	for range 3 {
		err := h.step(t.Context(), n.now, n.around(), n.want())
		if err == nil || !strings.Contains(err.Error(), "new flows may take an indirect path: no answer") {
			t.Errorf("got %v, want a warning about the indirect path", err)
		}
		n.now = n.now.Add(time.Second)
	}

	if !slices.Equal(n.taps[0].owner, n.g.Slots) {
		t.Error("the taps wait for it")
	}
	n.dead = false
	for range 13 {
		n.now = n.now.Add(time.Second)
		if err := h.step(t.Context(), n.now, n.around(), n.want()); n.now.Sub(h.lastRequest) == 0 && err != nil {
			t.Error(err)
		}
	}

	if len(n.rules.Rules) != 2 {
		t.Errorf("got %v, want two rules", n.rules)
	}
	told := h.lastRequest
	for range 25 {
		n.now = n.now.Add(time.Second)
		if err := h.step(t.Context(), n.now, n.around(), n.want()); err != nil {
			t.Error(err)
		}
	}

	if h.lastRequest.Equal(told) {
		t.Error("its rules are not renewed, and end")
	}
}
