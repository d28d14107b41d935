package core

import (
	"fmt"
	"slices"
	"time"
)

// whyNotSplit says why ScaleSplit cannot be applied now, or returns "" if it can.
func (g ScaleGroup) whyNotSplit() string {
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

// Waits says what the redistribution of new flows is waiting for. It returns "" if none is pending.
func (g ScaleGroup) Waits(now time.Time) string {
	if g.settled() {
		return ""
	}
	if why := g.whyNotSplit(); why != "" {
		return why
	}
	if until := g.Watched(); until.After(now) {
		return fmt.Sprintf("tracking flows until %s, to learn about idle ones", until.UTC().Format("15:04:05 UTC"))
	}
	return "the managers"
}

// scaleWarmUp is how long a member must have been responding before it receives flows. Its service may start later than
// its network.
const scaleWarmUp = 30 * time.Second

// Watched returns the earliest time for the next split. By then, the flows of the members that lose slots have been
// tracked for long enough, and the members that gain slots have warmed up.
func (g ScaleGroup) Watched() time.Time {
	at := []time.Time{{}}
	for slot, owner := range g.targetSlots() {
		if g.Slots[slot] == owner {
			continue
		}
		if old := g.Members[g.Slots[slot]]; old.Phase == MemberRuns {
			at = append(at, old.Since.Add(g.Watch))
		}
		at = append(at, g.Members[owner].Since.Add(min(g.Watch, scaleWarmUp)))
	}
	return slices.MaxFunc(at, time.Time.Compare)
}

// targetSlots returns the assignment that gives all active members equal shares of the slots. It moves as few slots as
// possible, and prefers to return a slot to its previous owner.
func (g ScaleGroup) targetSlots() []int {
	slots, count := slices.Clone(g.Slots), map[int]int{}
	share, extra := ScaleSlots/len(g.Serve), ScaleSlots%len(g.Serve)
	claim := func(i int) bool { // counts one more slot for member i, unless it has its share
		switch {
		case count[i] == share && extra > 0:
			extra--
		case count[i] >= share:
			return false
		}
		count[i]++
		return true
	}

	var free []int
	for slot, owner := range slots {
		if !slices.Contains(g.Serve, owner) || !claim(owner) {
			free = append(free, slot)
		}
	}

	for _, slot := range free {
		if old := g.Before[slot]; old != slots[slot] && slices.Contains(g.Serve, old) && claim(old) {
			slots[slot] = old
			continue
		}
		for _, i := range g.Serve {
			if claim(i) {
				slots[slot] = i
				break
			}
		}
	}

	return slots
}

// split moves the slots to their target owners. An untracked flow has been idle since before tracking began. So if a
// slot returns to its previous owner, Before keeps pointing to that member, and not to the one that had it in between.
func (g *ScaleGroup) split() {
	for slot, owner := range g.targetSlots() {
		if old := g.Slots[slot]; old != owner {
			if g.Before[slot] != owner {
				g.Before[slot] = old
			}
			g.Slots[slot] = owner
			g.Members[old].Draining = g.Members[old].Phase != MemberOff
		}
	}
}
