package members

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/switches"
)

// flow is a flow of a simulated client.
type flow struct {
	tcp    bool
	near   bool // its client is on the visible member's host, so no switch sees it
	source uint16
	target uint16
}

func (f flow) slot() int { return int((f.source^f.target)>>1) & 15 }

// tap decides as the programs of package steer do.
type tap struct {
	me               int
	owner, prev      []int
	hidden, informed bool
	known            map[flow]int
}

// gets returns the member that receives a packet, and how often the packet was forwarded.
func (t *tap) gets(f flow, first bool, times int) (to, now int) {
	if to, ok := t.known[f]; ok {
		if times > 0 {
			to = t.me
		}
		return to, 3
	}
	begins := f.tcp && first
	to, now = t.owner[f.slot()], 1
	switch {
	case times > 1 || times == 1 && to != t.me:
		to = t.me
	case times == 1:
		now = 2
		fallthrough
	case !t.hidden || t.informed || begins:
		if to == t.me && f.tcp && !begins {
			to = t.prev[f.slot()]
		}
	default:
		to = t.prev[f.slot()]
	}
	if to == t.me || !f.tcp || begins {
		t.known[f] = to
	}
	return to, now
}

// network is a group of three members behind a switch, with clients that never stop.
type network struct {
	*rand.Rand
	testing.TB
	seed    uint64
	now     time.Time
	g       core.ScaleGroup // the managers' state
	taps    []*tap
	flows   []flow
	serves  map[flow]int // the member that has each flow's state
	rules   switches.Rules
	former  switches.Rules // the previous rules, which packets may still follow for a while
	until   time.Time
	dead    bool // the switch does not answer
	packets map[bool]int
}

func newNetwork(t testing.TB, seed uint64) *network {
	n := &network{
		Rand: rand.New(rand.NewPCG(seed, 28)), TB: t, seed: seed, now: time.Unix(1000, 0), serves: map[flow]int{},
		packets: map[bool]int{},
	}
	n.g = core.ScaleGroup{
		Name: "fw", Slots: make([]int, core.ScaleSlots), Before: make([]int, core.ScaleSlots), Version: 1,
	}
	for i := range 3 {
		n.taps = append(n.taps, &tap{me: i, hidden: i != 0, known: map[flow]int{}})
		n.apply(i)
	}
	return n
}

func mac(member int) string { return fmt.Sprintf("52:54:00:00:00:%02x", member) }

func (n *network) want() switches.Rules {
	return switches.Group{Slots: n.g.Slots, MACs: [][]string{{mac(0), mac(1), mac(2)}}}.Rules()
}

// apply applies the managers' state on a member's host, as Members.apply does.
func (n *network) apply(member int) {
	t := n.taps[member]
	t.informed = t.informed && slices.Equal(t.owner, n.g.Slots)
	t.owner, t.prev = slices.Clone(n.g.Slots), slices.Clone(n.g.Before)
}

// talk lets the clients send packets. Each must reach the member that has its flow's state.
func (n *network) talk() {
	for range n.IntN(12) {
		f := flow{tcp: n.IntN(2) == 0, near: n.IntN(5) == 0, source: uint16(n.Uint32()), target: uint16(n.Uint32())}
		first := n.IntN(3) == 0 || len(n.flows) == 0
		if !first {
			f = n.flows[n.IntN(len(n.flows))]
		}

		at, times := 0, 0
		if !f.near {
			at = n.through(f)
		}
		n.packets[at == 0]++
		for hops := 0; ; hops++ {
			to, now := n.taps[at].gets(f, first, times)
			if to == at {
				break
			}
			if at, times = to, now; hops > 1 {
				n.Fatalf("seed %d: %+v goes round", n.seed, f)
			}
		}

		if first {
			n.serves[f], n.flows = at, append(n.flows, f)
		} else if want := n.serves[f]; at != want {
			n.Fatalf("seed %d: a packet of %+v, slot %d, came to %d, and its state is at %d: slots %v, before %v",
				n.seed, f, f.slot(), at, want, n.g.Slots, n.g.Before)
		}
	}
}

// through returns the member to which the switch sends a frame.
func (n *network) through(f flow) int {
	rules := n.rules
	if n.now.Before(n.until) && n.IntN(2) == 0 {
		rules = n.former
	}
	for _, r := range rules.Rules {
		if f.source&r.SourcePort.Mask == r.SourcePort.Value && f.target&r.TargetPort.Mask == r.TargetPort.Value {
			return slices.Index([]string{mac(0), mac(1), mac(2)}, r.Member)
		}
	}
	return 0
}

func (n *network) answer() error {
	n.talk()
	if n.dead {
		return errors.New("no answer")
	}
	return nil
}

func (n *network) Check(context.Context, switches.Rules) error { return n.answer() }

func (n *network) Replace(_ context.Context, _ string, r switches.Rules) error {
	if err := n.answer(); err != nil {
		return err
	}
	n.former, n.rules, n.until = n.rules, r, n.now.Add(switchCacheDelay)
	n.talk()
	return nil
}

func (n *network) Rules(context.Context, string) (switches.Rules, error) { return n.rules, n.answer() }

// inform imitates Members.Inform. On the visible member's host, it only imports the other members' flows.
func (n *network) inform(_ context.Context, member int) error {
	n.talk()
	if member != 0 {
		n.apply(member)
	}
	n.talk()
	for _, f := range n.flows {
		if owner := n.serves[f]; owner != member {
			n.taps[member].known[f] = owner
		}
	}
	n.talk()
	n.taps[member].informed = member != 0
	n.talk()
	return nil
}

func (n *network) around() handoverEnv {
	follow := func(context.Context) error {
		n.talk()
		n.apply(0)
		n.talk()
		return nil
	}
	return handoverEnv{switches: n, group: "fw", others: []int{1, 2}, inform: n.inform, follow: follow}
}

// decide lets the managers move slots: on to other members once the last old flow has ended, and back at any time.
func (n *network) decide() {
	n.g.Version++
	slots, before := slices.Clone(n.g.Slots), slices.Clone(n.g.Before)
	if !slices.Equal(slots, before) && n.IntN(2) == 0 {
		n.g.Slots, n.g.Before = before, slots
		return
	}
	n.flows = slices.DeleteFunc(n.flows, func(f flow) bool { return n.serves[f] != slots[f.slot()] })
	for i := range slots {
		before[i], slots[i] = slots[i], n.IntN(3)
	}
	n.g.Slots, n.g.Before = slots, before
}

// TestNoFlowIsMistaken checks that each packet reaches the member that has its flow's state, however the slots move. In
// the end, most packets arrive directly.
func TestNoFlowIsMistaken(t *testing.T) {
	straight := 0
	for seed := range uint64(200) {
		n, h := newNetwork(t, seed), handover{}
		for range 60 {
			switch n.IntN(12) {
			case 0:
				n.decide()
			case 1, 2, 3:
				n.apply(1 + n.IntN(2))
			}
			n.talk()
			if err := h.step(t.Context(), n.now, n.around(), n.want()); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			n.now = n.now.Add(time.Duration(n.IntN(1500)) * time.Millisecond)
		}
		straight += n.packets[false]
	}
	if straight == 0 {
		t.Error("no packet came straight to another member")
	}
}
