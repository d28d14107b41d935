package core

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// scaled is a scale group whose hosts carry out every command.
type scaled struct {
	state State
	now   time.Time
	old   map[int]int // the number of steps for which a member still has old flows
	fatal func(format string, args ...any)
}

func newScaled(members int, o ScaleOptions, fatal func(string, ...any)) *scaled {
	w := &scaled{state: State{Nodes: map[string]Node{}}, now: time.Unix(1000, 0), old: map[int]int{}, fatal: fatal}
	g := ScaleGroup{Name: "fw", ScaleOptions: o}
	for i := range members {
		name := fmt.Sprintf("h%d", i+1)
		w.state.Nodes[name] = Node{Name: name}
		g.Members = append(g.Members, ScaleMember{Domain: fmt.Sprintf("fw%d", i+1), UUID: fmt.Sprint(i), Node: name, MACs: []string{fmt.Sprint(i)}})
	}
	w.must(Command{Kind: ScaleCreate, Scale: &ScaleStep{Group: &g}})
	return w
}

func (w *scaled) group() (ScaleGroup, bool) {
	g, ok := w.state.ScaleGroups["fw"]
	return g, ok
}

func (w *scaled) do(c Command) error {
	c.Domain, c.Time = "fw", w.now
	before, _ := w.group()
	err := Apply(&w.state, w.state.Index+1, c)
	if after, ok := w.group(); ok && err == nil {
		w.check(before, after, c)
	}
	return err
}

func (w *scaled) must(c Command) {
	if err := w.do(c); err != nil {
		w.fatal("%s: %v", c.Kind, err)
	}
}

func (w *scaled) order(replacing bool, serve ...int) error {
	return w.do(Command{Kind: ScaleOrder, Scale: &ScaleStep{Serve: serve, Replacing: replacing}})
}

// check verifies the invariants.
func (w *scaled) check(before, g ScaleGroup, c Command) {
	ended := c.Scale.Phase == MemberOff
	others := slices.ContainsFunc(g.Members, func(m ScaleMember) bool { return m.Phase == MemberRuns })
	for slot, owner := range g.Slots {
		if g.Members[owner].Phase == MemberStopping || ended && others && owner == c.Scale.Member {
			w.fatal("after %s slot %d is that of %s, which is %s: %+v", c.Kind, slot, g.Members[owner].Domain, g.Members[owner].Phase, g)
		}
	}
	for i, m := range g.Members {
		if m.Phase == MemberStopping && (i == g.Heard || m.Draining || !g.Announced && before.Members[i].Phase != MemberStopping) {
			w.fatal("after %s %s is shut down although it is needed: %+v", c.Kind, m.Domain, g)
		}
	}
	if len(g.Serve) == 0 {
		w.fatal("after %s nobody is to serve", c.Kind)
	}
}

// tick simulates one second, in which the leader decides and the hosts act.
func (w *scaled) tick() {
	w.now = w.now.Add(time.Second)
	view := View{Now: w.now, Dead: func(string) (bool, string) { return false, "" }, HostSilence: func(string) time.Duration { return 0 }}
	for _, c := range Decide(w.state, view) {
		w.must(c)
	}

	all, _ := w.group()
	for i := range all.Members {
		g, ok := w.group()
		if !ok {
			return
		}
		m := g.Members[i]
		switch {
		case m.Phase == MemberStarting:
			w.must(Command{Kind: ScaleStarted, Scale: &ScaleStep{Member: i, Phase: MemberRuns}})
		case m.Phase == MemberStopping:
			w.must(Command{Kind: ScaleStopped, Scale: &ScaleStep{Member: i, Phase: MemberOff}})
		case m.Draining && w.old[i] > 0:
			w.old[i]--
		case m.Draining:
			w.must(Command{Kind: ScaleDrained, Scale: &ScaleStep{Member: i}})
		case g.Heard == i && !g.Announced && m.Phase == MemberRuns:
			w.must(Command{Kind: ScaleAnnounced, Scale: &ScaleStep{Member: i}})
		}
	}
}

// TestReplace checks that a member stays visible and active until its replacement receives all new flows, and its last
// old flow has ended.
func TestReplace(t *testing.T) {
	w := newScaled(2, ScaleOptions{Watch: 5 * time.Second}, t.Fatalf)
	w.old[0] = 10
	if err := w.order(true, 1); err != nil {
		t.Fatal(err)
	}

	var split, announced, over int
	for second := 1; over == 0; second++ {
		w.tick()
		g, ok := w.group()
		switch {
		case !ok:
			over = second
		case split == 0 && g.Slots[0] == 1:
			split = second
		case announced == 0 && g.Heard == 1:
			announced = second
		}
		if second > 100 {
			t.Fatalf("got %+v after 100 s, want the change complete", g)
		}
	}

	if last := w.state.Events[len(w.state.Events)-1]; last.Target != "fw2" {
		t.Errorf("the last event is not about who is left: %+v", last)
	}
	if split != 6 || announced != 16 || over <= announced {
		t.Errorf("new flows after %d s, heard after %d s, the end after %d s", split, announced, over)
	}
}

// TestNotBooted checks that a member that does not respond to its flows loses its slots, and gets them back later.
func TestNotBooted(t *testing.T) {
	w := newScaled(2, ScaleOptions{Watch: 3 * time.Second}, t.Fatalf)
	w.old[0] = 40
	if err := w.order(true, 1); err != nil {
		t.Fatal(err)
	}
	for g, _ := w.group(); g.Slots[0] == 0; g, _ = w.group() {
		w.tick()
	}
	w.must(Command{Kind: ScaleMemberIs, Scale: &ScaleStep{Member: 1, Phase: MemberStarting}})
	if g, _ := w.group(); g.Slots[0] != 0 || g.Slots[15] != 0 || g.Heard != 0 || !slices.Equal(g.Serve, []int{1}) {
		t.Errorf("got %+v, want all slots back at member 0, with member 1 still requested", g)
	}
	for range 6 {
		w.tick()
	}
	if g, _ := w.group(); g.Slots[0] != 1 {
		t.Errorf("it answers again: %+v", g)
	}
	if err := w.do(Command{Kind: ScaleMemberIs, Scale: &ScaleStep{Member: 0, Phase: MemberStarting}}); !errors.Is(err, ErrWrongPhase) {
		t.Errorf("who is heard cannot give its flows back: %v", err)
	}
}

// TestDeadline checks that flows which outlast the deadline are cut off.
func TestDeadline(t *testing.T) {
	w := newScaled(2, ScaleOptions{}, t.Fatalf)
	w.old[0] = 1000
	w.must(Command{Kind: ScaleOrder, Scale: &ScaleStep{Serve: []int{1}, Replacing: true, Deadline: w.now.Add(20 * time.Second)}})
	for range 19 {
		w.tick()
	}
	if g, ok := w.group(); !ok || g.Heard != 0 {
		t.Fatalf("before the deadline: %+v", g)
	}
	for range 5 {
		w.tick()
	}
	if g, ok := w.group(); ok {
		t.Errorf("after the deadline: %+v", g)
	}
}

// TestMemberHostDies checks that only the flows of an unprotected member are lost with its host, and that new flows go
// to the remaining members.
func TestMemberHostDies(t *testing.T) {
	for _, dead := range []int{0, 1} {
		w := newScaled(2, ScaleOptions{}, t.Fatalf)
		if err := w.order(false, 0, 1); err != nil {
			t.Fatal(err)
		}
		w.tick()
		w.tick()
		view := View{Now: w.now, Dead: func(n string) (bool, string) { return n == fmt.Sprintf("h%d", dead+1), "no heartbeat" }, HostSilence: func(string) time.Duration { return 9 * time.Second }}
		if out := Decide(w.state, view); len(out) > 0 {
			t.Errorf("got %+v after a short silence, want no decision", out)
		}

		view.HostSilence = func(string) time.Duration { return LostAfter }
		for _, c := range Decide(w.state, view) {
			w.must(c)
		}
		g, _ := w.group()
		left := 1 - dead
		if g.Heard != left || g.Members[dead].Phase != MemberOff || !slices.Equal(g.Serve, []int{left}) || slices.Contains(g.Slots, dead) {
			t.Errorf("the host of member %d is dead: %+v", dead, g)
		}

		// The host was only partitioned, and its guest still has the shared addresses. The group is kept until that
		// guest is off.
		if err := w.order(true, left); err != nil {
			t.Fatal(err)
		}
		if err := w.do(Command{Kind: ScaleRemove, Scale: &ScaleStep{}}); !errors.Is(err, ErrWrongPhase) {
			t.Errorf("removed while %s may run: %v", g.Members[dead].Domain, err)
		}

		w.tick()
		w.must(Command{Kind: ScaleMemberIs, Scale: &ScaleStep{Member: dead, Phase: MemberStopping}})
		for range 3 {
			if _, ok := w.group(); !ok {
				break
			}
			w.tick()
		}

		if g, ok := w.group(); ok {
			t.Errorf("it is off, and the group goes on: %+v", g)
		}
	}
}

// TestShare checks that slots are divided evenly, and that as few as possible move.
func TestShare(t *testing.T) {
	w := newScaled(3, ScaleOptions{}, t.Fatalf)
	parts := func() (n [3]int) {
		g, _ := w.group()
		for _, owner := range g.Slots {
			n[owner]++
		}
		return n
	}

	for _, step := range []struct {
		serve []int
		want  [3]int
	}{{[]int{0, 1}, [3]int{8, 8, 0}}, {[]int{0, 1, 2}, [3]int{6, 5, 5}}, {[]int{0, 2}, [3]int{8, 0, 8}}, {[]int{0}, [3]int{16, 0, 0}}} {
		if err := w.order(false, step.serve...); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			w.tick()
		}
		if got := parts(); got != step.want {
			t.Errorf("%v serve: %v, want %v", step.serve, got, step.want)
		}
	}
}

// TestResize checks that members are added and removed with their share of the load, and that a new member gets its own
// host if possible.
func TestResize(t *testing.T) {
	w := newScaled(3, ScaleOptions{Least: 1, Most: 3}, t.Fatalf)
	g := w.state.ScaleGroups["fw"].clone()
	g.Members[1].Node = "h1"
	w.state.ScaleGroups["fw"] = g
	w.tick()
	grow, shrink := Command{Kind: ScaleGrow, Scale: &ScaleStep{}}, Command{Kind: ScaleShrink, Scale: &ScaleStep{}}
	if err := w.do(shrink); !errors.Is(err, ErrWrongPhase) {
		t.Errorf("one member less than one: %v", err)
	}

	for _, want := range [][]int{{0, 2}, {0, 1, 2}} {
		w.must(grow)
		if err := w.do(grow); !errors.Is(err, ErrWrongPhase) {
			t.Errorf("another before the first one serves: %v", err)
		}
		for range 4 {
			w.tick()
		}
		if g, _ := w.group(); !slices.Equal(g.Serve, want) || !g.settled() {
			t.Errorf("%+v, want %v", g, want)
		}
	}

	if err := w.do(grow); !errors.Is(err, ErrWrongPhase) {
		t.Errorf("more than there are: %v", err)
	}
	w.must(shrink)
	for range 5 {
		w.tick()
	}

	if g, _ := w.group(); !slices.Equal(g.Serve, []int{0, 1}) || g.Members[2].Phase != MemberOff {
		t.Errorf("got %+v, want members 0 and 1 active, and member 2 off", g)
	}
}

// TestAuto checks that a member is added on overload and removed when all are idle, but only after the previous change
// has taken effect.
func TestAuto(t *testing.T) {
	w := newScaled(3, ScaleOptions{Least: 1, Most: 2}, t.Fatalf)
	load := func(l MemberLoad, members ...int) {
		for _, i := range members {
			w.must(Command{Kind: ScaleBusy, Scale: &ScaleStep{Member: i, Load: l}})
		}
	}

	after := func(seconds int) []int {
		for range seconds {
			w.tick()
		}
		g, _ := w.group()
		return g.Serve
	}

	after(1)
	load(MemberBusy, 0)
	if got := after(30); !slices.Equal(got, []int{0}) {
		t.Errorf("got the members %v, want only member 0 so soon", got)
	}
	if got := after(40); !slices.Equal(got, []int{0, 1}) {
		t.Errorf("one is overloaded: %v", got)
	}

	load(MemberBusy, 0, 1)
	if got := after(100); !slices.Equal(got, []int{0, 1}) {
		t.Errorf("more than was allowed: %v", got)
	}
	load(MemberIdle, 1)
	if got := after(100); !slices.Equal(got, []int{0, 1}) {
		t.Errorf("one is idle, and the other busy: %v", got)
	}

	load(MemberIdle, 0)
	if got := after(10); !slices.Equal(got, []int{0}) {
		t.Errorf("all are idle: %v", got)
	}
	w = newScaled(3, ScaleOptions{Least: 2, Most: 3}, t.Fatalf)
	if got := after(5); !slices.Equal(got, []int{0, 1}) {
		t.Errorf("two serve at least: %v", got)
	}
	if g, _ := w.group(); g.Slots[0] == g.Slots[15] || g.Members[2].Phase != MemberOff {
		t.Errorf("two serve at least: %+v", g)
	}
}

// TestScaleProperties applies random commands and failures. No member may be shut down while it has flows or is
// visible, and a group whose hosts keep running must reach the requested state.
func TestScaleProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		members := rapid.IntRange(2, 4).Draw(t, "members")
		w := newScaled(members, ScaleOptions{Watch: 2 * time.Second}, t.Fatalf)
		number := rapid.IntRange(0, members-1)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			if _, ok := w.group(); !ok {
				return
			}
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0, 1:
				w.old[number.Draw(t, "member")] = rapid.IntRange(0, 5).Draw(t, "flows")
				_ = w.order(rapid.Bool().Draw(t, "replacing"), rapid.SliceOfN(number, 1, members).Draw(t, "serve")...)
			case 3:
				_ = w.do(Command{Kind: ScaleMemberIs, Scale: &ScaleStep{Member: number.Draw(t, "does nothing"), Phase: MemberStarting}})
			case 2:
				_ = w.do(Command{Kind: ScaleLost, Scale: &ScaleStep{Member: number.Draw(t, "gone"), Phase: MemberOff}})
			default:
				w.tick()
			}
		}

		for range 60 {
			w.tick()
		}
		g, ok := w.group()
		if !ok || g.running() == 0 {
			return
		}

		for i, m := range g.Members {
			if m.Draining || m.Leaving || m.Phase == MemberStarting || m.Phase == MemberStopping || slices.Contains(g.Serve, i) && m.Phase != MemberRuns {
				t.Fatalf("%s does not come to rest: %+v", m.Domain, g)
			}
		}

		if !g.settled() || !g.Announced || g.Members[g.Heard].Phase != MemberRuns {
			t.Fatalf("it does not come to rest: %+v", g)
		}
	})
}

// TestScaleSlotsComeBack checks that a connection that was idle meanwhile belongs to the slot's earlier owner. The
// flows that began at the other member are known.
func TestScaleSlotsComeBack(t *testing.T) {
	g := ScaleGroup{Members: make([]ScaleMember, 3), Serve: []int{1}, Slots: make([]int, ScaleSlots), Before: make([]int, ScaleSlots)}
	for i := range g.Members {
		g.Members[i].Phase = MemberRuns
	}
	g.split()
	g.Serve = []int{0, 1}
	g.split()
	for slot, owner := range g.Slots {
		if g.Before[slot] != 0 || !g.Members[1].Draining {
			t.Errorf("slot %d is %d's, and %d had it before: %+v", slot, owner, g.Before[slot], g.Members)
		}
	}
}

// TestScaleAfterRestore checks that new flows go to other members only after the new host of a restored member has
// observed its flows for a while.
func TestScaleAfterRestore(t *testing.T) {
	w := newScaled(2, ScaleOptions{Watch: 5 * time.Second}, t.Fatalf)
	for range 10 {
		w.tick()
	}
	if err := w.order(true, 1); err != nil {
		t.Fatal(err)
	}

	p := Protection{Order: Order{Domain: "fw1", UUID: "0"}, Owner: Owner{Primary: "h1", Backup: "h2", Phase: Recovering}}
	splits := func(after time.Duration, dead bool) bool {
		w.state.Protections = map[string]Protection{"fw1": p}
		view := View{Now: w.now.Add(after), Dead: func(host string) (bool, string) { return dead && host == "h1", "" }, HostSilence: func(string) time.Duration { return 0 }}
		return slices.ContainsFunc(Decide(w.state, view), func(c Command) bool { return c.Kind == ScaleSplit })
	}

	if splits(0, false) {
		t.Error("new flows go to others while it is restored")
	}
	p.Phase = Protected
	if splits(0, true) {
		t.Error("new flows go to others when its host has died")
	}

	w.state.Events = append(w.state.Events, Event{Kind: Restored, Domain: "fw1", Time: w.now})
	if splits(4*time.Second, false) {
		t.Error("new flows go to others as soon as it is restored")
	}
	if !splits(5*time.Second, false) {
		t.Error("new flows never go to others")
	}
}
