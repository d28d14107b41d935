package core

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// order says who is to serve. Who is not, leaves.
func (g *ScaleGroup) order(c Command) error {
	serve := slices.Compact(slices.Sorted(slices.Values(c.Scale.Serve)))
	if len(serve) == 0 || serve[0] < 0 || serve[len(serve)-1] >= len(g.Members) {
		return fmt.Errorf("%w: cannot activate members %v of %q, which has %d members", ErrBadCommand, c.Scale.Serve, g.Name, len(g.Members))
	}
	for slot, owner := range g.Slots {
		old := g.Before[slot]
		if old != owner && g.Members[old].Draining && !slices.Contains(serve, owner) && !slices.Contains(serve, old) {
			return fmt.Errorf("%w: %s still has old flows, which a second redistribution would break; hamgr scale status %s shows them",
				ErrWrongPhase, g.Members[old].Domain, g.Name)
		}
	}
	g.Serve, g.Replacing, g.Deadline, g.Since, g.Reason = serve, c.Scale.Replacing, c.Scale.Deadline, c.Time, c.Cause
	for i := range g.Members {
		m := &g.Members[i]
		wanted := slices.Contains(serve, i)
		m.Leaving = !wanted && m.Phase != MemberOff
		if wanted && (m.Phase == MemberOff || m.Phase == MemberStopping) {
			m.Phase, m.Since = MemberStarting, c.Time
		}
	}
	return nil
}

// resize has one member more serve, or one less, as their load asks for. The new one is on a host that runs no other, if there is one.
func (g *ScaleGroup) resize(s *State, c Command) error {
	serve := slices.Clone(g.Serve)
	grow := c.Kind == ScaleGrow
	if g.Most == 0 { // by order, and not by load
		g.Least, g.Most = 1, len(g.Members)
		defer func() { g.Least, g.Most = 0, 0 }()
	}
	if grow && len(serve) >= g.Most || !grow && len(serve) <= g.Least {
		return fmt.Errorf("%w: %d members of %q are active, and the allowed range is %d to %d", ErrWrongPhase, len(serve), g.Name, g.Least, g.Most)
	}
	if !g.atRest() {
		return fmt.Errorf("%w: the previous change of %q is still in progress", ErrWrongPhase, g.Name)
	}
	if others := without(serve, g.Heard); !grow {
		serve = without(serve, others[len(others)-1])
	} else if next := g.nextMember(s); next >= 0 {
		serve = append(serve, next)
	}
	for i := range g.Members { // what was found of it does not hold for the new division
		g.Members[i].Load = ""
	}
	c.Scale = &ScaleStep{Serve: serve}
	return g.order(c)
}

// nextMember is one that does not serve; -1: all do.
func (g *ScaleGroup) nextMember(s *State) int {
	best, alone := -1, false
	for i, m := range g.Members {
		if slices.Contains(g.Serve, i) {
			continue
		}
		here := !slices.ContainsFunc(g.Members, func(other ScaleMember) bool {
			return other.UUID != m.UUID && other.Phase != MemberOff && s.MemberNode(other) == s.MemberNode(m)
		})
		if best < 0 || here && !alone {
			best, alone = i, here
		}
	}
	return best
}

// memberIs notes what a host says of a member, or what is known of a host that is gone.
func (g *ScaleGroup) memberIs(c Command) error {
	m := &g.Members[c.Scale.Member]
	confirmed := m.Missing && !c.Scale.Missing
	switch phase := c.Scale.Phase; {
	case phase == MemberOff && m.Phase == MemberOff && confirmed:
	case phase == MemberStopping && m.Phase == MemberOff && confirmed: // it lives, and others have its flows
	case phase == m.Phase:
		return fmt.Errorf("%w: %s is already %s", ErrWrongPhase, m.Domain, phase)
	case phase == MemberRuns && m.Phase == MemberStarting:
	case phase == MemberStarting && m.Phase == MemberOff: // its user has started it
	case phase == MemberStarting && m.Phase == MemberRuns && c.Scale.Member != g.Heard: // it does not do its work yet
		g.giveBack(c.Scale.Member)
	case phase == MemberOff:
		m.Draining, m.Leaving = false, false
		if left := without(g.Serve, c.Scale.Member); len(left) > 0 {
			g.Serve = left
		}
	default:
		return fmt.Errorf("%w: %s is %s, and cannot change to %s", ErrWrongPhase, m.Domain, m.Phase, phase)
	}
	m.Phase, m.Since, m.Missing, m.Load = c.Scale.Phase, c.Time, c.Scale.Missing, ""
	return nil
}

func without(all []int, one int) []int {
	return slices.DeleteFunc(slices.Clone(all), func(i int) bool { return i == one })
}

// giveBack gives the new flows of a member to who had them before, or else to who is heard.
func (g *ScaleGroup) giveBack(member int) {
	for slot, owner := range g.Slots {
		if owner != member {
			continue
		}
		g.Slots[slot] = g.Heard
		if old := g.Before[slot]; old != member && g.Members[old].Phase == MemberRuns {
			g.Slots[slot] = old
		}
	}
}

// drained notes that a member has no flows of slots that are not its own.
func (g *ScaleGroup) drained(member int) {
	g.Members[member].Draining = false
	for slot := range g.Slots {
		if g.Before[slot] == member {
			g.Before[slot] = g.Slots[slot]
		}
	}
}

// goOn does what follows from a change without anybody's word. A member that is heard leaves last: the network is told before who is heard
// instead.
func (g *ScaleGroup) goOn(now time.Time) {
	g.inherit()
	if h := g.Members[g.Heard]; h.Leaving && !h.Draining && g.settled() {
		if next := slices.IndexFunc(g.Serve, func(i int) bool { return g.Members[i].Phase == MemberRuns }); next >= 0 {
			g.Heard, g.Announced = g.Serve[next], false
		}
	}
	for i := range g.Members {
		m := &g.Members[i]
		needed := m.Draining || slices.Contains(g.Slots, i) || i == g.Heard || !g.Announced
		if m.Leaving && !needed && (m.Phase == MemberRuns || m.Phase == MemberStarting) {
			m.Phase, m.Since = MemberStopping, now
		}
	}
}

// Settled is the group as if no slot had had another owner before.
func (g ScaleGroup) Settled() ScaleGroup {
	g.Before = g.Slots
	return g
}

// explain says what a member does in the group.
func (g ScaleGroup) explain(number int) string {
	m, gets := g.Members[number], 0
	for _, owner := range g.Slots {
		if owner == number {
			gets++
		}
	}
	text := fmt.Sprintf("it is in scale group %s, and receives %d%% of the new flows", g.Name, 100*gets/ScaleSlots)
	switch {
	case m.Leaving:
		return text + "; it will be shut down when its old flows have ended"
	case m.Draining:
		return text + "; it still serves old flows that would now go to other members"
	case number != g.Heard:
		return text + "; " + g.Members[g.Heard].Domain + " answers for the group's addresses"
	}
	return text
}

// inherit gives what members had that are off to one that runs, if possible to one that is to serve.
func (g *ScaleGroup) inherit() {
	off := func(i int) bool { return g.Members[i].Phase == MemberOff }
	heir := -1
	for i, m := range g.Members {
		if m.Phase == MemberRuns && (heir < 0 || slices.Contains(g.Serve, i) && !slices.Contains(g.Serve, heir)) {
			heir = i
		}
	}
	if heir < 0 {
		return // the group waits for one
	}
	if !slices.ContainsFunc(g.Serve, func(i int) bool { return !off(i) }) {
		g.Serve, g.Members[heir].Leaving = []int{heir}, false
	}
	for slot, owner := range g.Slots {
		if old := g.Before[slot]; off(owner) && g.Members[old].Phase == MemberRuns {
			g.Slots[slot] = old
		} else if off(owner) {
			g.Slots[slot] = heir
		}
		if off(g.Before[slot]) {
			g.Before[slot] = g.Slots[slot]
		}
	}
	if off(g.Heard) {
		g.Heard, g.Announced = heir, false
	}
}

// settled says that the slots are divided as was ordered.
func (g ScaleGroup) settled() bool { return slices.Equal(g.Slots, g.divided()) }

// atRest says that the last order has come to its end.
func (g ScaleGroup) atRest() bool {
	return g.settled() && !slices.ContainsFunc(g.Members, func(m ScaleMember) bool { return m.Draining || m.Phase == MemberStarting || m.Phase == MemberStopping })
}

// over says that a replacement has come to its end. A member that is missing may still run, and would be heard without the group.
func (g ScaleGroup) over() bool {
	if !g.Replacing || !g.settled() || !g.Announced {
		return false
	}
	missing := slices.ContainsFunc(g.Members, func(m ScaleMember) bool { return m.Missing })
	return g.running() == 1 && !missing && g.Members[g.Heard].Phase == MemberRuns
}

func (g ScaleGroup) running() (n int) {
	for _, m := range g.Members {
		if m.Phase != MemberOff {
			n++
		}
	}
	return n
}

// waitsFor says why new flows cannot go where they are to go yet; empty: they can.
func (g ScaleGroup) waitsFor() string {
	for _, i := range g.Serve {
		if m := g.Members[i]; m.Phase != MemberRuns {
			return m.Domain + " is not running yet"
		}
	}
	if g.settled() {
		return "new flows are being distributed as requested"
	}
	return ""
}

// Waits says for what new flows wait, until they go where they are to go; empty: they do.
func (g ScaleGroup) Waits(now time.Time) string {
	if g.settled() {
		return ""
	}
	if why := g.waitsFor(); why != "" {
		return why
	}
	if left := g.Watched().Sub(now); left > 0 {
		return fmt.Sprintf("tracking flows until %s, to learn about idle ones", g.Watched().UTC().Format("15:04:05 UTC"))
	}
	return "the managers"
}

// scaleSettle is for how long a member has to answer before it gets flows: what it does with them may start after its network.
const scaleSettle = 30 * time.Second

// Watched is when the slots can be divided anew: the flows of those that lose new ones are known by then, and those that get them have booted.
func (g ScaleGroup) Watched() time.Time {
	at := []time.Time{{}}
	for slot, owner := range g.divided() {
		if g.Slots[slot] == owner {
			continue
		}
		if old := g.Members[g.Slots[slot]]; old.Phase == MemberRuns {
			at = append(at, old.Since.Add(g.Watch))
		}
		at = append(at, g.Members[owner].Since.Add(min(g.Watch, scaleSettle)))
	}
	return slices.MaxFunc(at, time.Time.Compare)
}

// divided is the slots as they would be when those that are to serve have equal parts of them. As few as possible change, and those go back to
// who had them before.
func (g ScaleGroup) divided() []int {
	slots, has := slices.Clone(g.Slots), map[int]int{}
	least, more := ScaleSlots/len(g.Serve), ScaleSlots%len(g.Serve)
	room := func(i int) bool {
		if has[i] == least && more > 0 {
			more--
			has[i]++
			return true
		}
		if has[i] < least {
			has[i]++
			return true
		}
		return false
	}
	var free []int
	for slot, owner := range slots {
		if !slices.Contains(g.Serve, owner) || !room(owner) {
			free = append(free, slot)
		}
	}
	for _, slot := range free {
		if old := g.Before[slot]; old != slots[slot] && slices.Contains(g.Serve, old) && room(old) {
			slots[slot] = old
			continue
		}
		for _, i := range g.Serve {
			if room(i) {
				slots[slot] = i
				break
			}
		}
	}
	return slots
}

// split moves the slots. Flows that nobody has seen were silent since they are watched. So when a slot goes back to a member that still has old flows, they are
// that one's, and not those of the member that had it in between.
func (g *ScaleGroup) split() {
	for slot, owner := range g.divided() {
		if old := g.Slots[slot]; old != owner {
			if g.Before[slot] != owner {
				g.Before[slot] = old
			}
			g.Slots[slot] = owner
			g.Members[old].Draining = g.Members[old].Phase != MemberOff
		}
	}
}

func (g ScaleGroup) clone() ScaleGroup {
	g.Members, g.Serve = slices.Clone(g.Members), slices.Clone(g.Serve)
	g.Slots, g.Before = slices.Clone(g.Slots), slices.Clone(g.Before)
	return g
}

// scale decides what follows for the scale groups: members that are gone with their hosts, new flows that can go to others, old ones whose time
// is over.
func (d *decider) scale() {
	for _, name := range slices.Sorted(maps.Keys(d.state.ScaleGroups)) {
		if c, ok := d.scaleGroup(d.state.ScaleGroups[name]); ok {
			c.Domain, c.Generation = name, d.state.ScaleGroups[name].Version
			d.out = append(d.out, c)
		}
	}
}

func (d *decider) scaleGroup(g ScaleGroup) (Command, bool) {
	now := d.view.Now
	for i, m := range g.Members {
		if m.Phase == MemberOff {
			continue
		}
		if why := d.memberGone(m); why != "" {
			return Command{Kind: ScaleLost, Cause: why, Scale: &ScaleStep{Member: i, Phase: MemberOff, Missing: true}}, true
		}
	}
	if g.waitsFor() == "" && !now.Before(g.Watched()) && !d.justRestored(g) {
		return Command{Kind: ScaleSplit, Cause: g.Reason, Scale: &ScaleStep{}}, true
	}
	overdue := !g.Deadline.IsZero() && !now.Before(g.Deadline)
	for i, m := range g.Members {
		if m.Draining && m.Leaving && overdue && g.settled() {
			return Command{Kind: ScaleDrained, Cause: "the timeout for draining its old flows has expired", Scale: &ScaleStep{Member: i}}, true
		}
	}
	return g.resizeFor(d.view.Now)
}

// justRestored says that a member is to lose slots whose flows its host does not know yet: it is being restored there, or was a moment ago. Nobody has told that
// host of the newest ones.
func (d *decider) justRestored(g ScaleGroup) bool {
	for slot, owner := range g.divided() {
		m := g.Members[g.Slots[slot]]
		p, ok := d.state.Protections[m.Domain]
		if g.Slots[slot] == owner || !ok || p.UUID != m.UUID {
			continue
		}
		if p.Phase == Recovering || d.host(p.Primary).dead || slices.ContainsFunc(d.state.Events, func(e Event) bool {
			return e.Kind == Restored && e.Domain == m.Domain && d.view.Now.Sub(e.Time) < min(g.Watch, scaleSettle)
		}) {
			return true
		}
	}
	return false
}

// scalePause is for how long a group stays as it is after an order, so that its load can be found anew.
const scalePause = time.Minute

// resizeFor has as many members serve as their load asks for.
func (g ScaleGroup) resizeFor(now time.Time) (Command, bool) {
	if g.Most == 0 || !g.atRest() || now.Sub(g.Since) < scalePause {
		return Command{}, false
	}
	idle := 0
	for _, i := range g.Serve {
		m := g.Members[i]
		if m.Load == MemberBusy && len(g.Serve) < g.Most {
			return Command{Kind: ScaleGrow, Cause: m.Domain + " is overloaded", Scale: &ScaleStep{}}, true
		}
		if m.Load == MemberIdle {
			idle++
		}
	}
	if idle == len(g.Serve) && idle > g.Least {
		return Command{Kind: ScaleShrink, Cause: "its members are mostly idle", Scale: &ScaleStep{}}, true
	}
	return Command{}, false
}

// memberGone says why a member does not run any more. One that is not protected is given up when its host has been silent for as long as a guest
// without a replica.
func (d *decider) memberGone(m ScaleMember) string {
	if p, ok := d.state.Protections[m.Domain]; ok && p.UUID == m.UUID {
		if p.Phase == Lost {
			return m.Domain + " is lost: " + p.Reason
		}
		return ""
	}
	node := d.state.MemberNode(m)
	if f := d.host(node); f.dead && d.view.HostSilence(node) >= LostAfter {
		return f.cause
	}
	return ""
}
