package copymodel

import (
	"fmt"
	"slices"
	"strings"

	"pgregory.net/rapid"
)

// plan is one sequence of the model test.
type plan struct {
	capacity int   // of disk_dir and of the pool, in KiB
	guests   []int // the number of each guest's disks
	pooled   []int // how many of them belong in the pool; nil if none do
	steps    []step
}

// step is an action of one guest, and the fault that accompanies it.
type step struct {
	action string
	guest  int
	n, m   int // parameters of the action
	fault  fault
}

// fault is the zero value if a step has none.
type fault struct {
	kind  string
	after int  // the number of system calls that precede it
	late  bool // the calls are counted from the step's commit on
	n     int  // a parameter of the kind
}

// roomy is a capacity at which space never runs short, in KiB.
const roomy = 1 << 20

// Names that are repeated are drawn more often.
var (
	actionNames = strings.Fields(`commit commit write discard sync resync seed seed seed disconnect failover failover
		move move moveHere stall grow attach detach snapshot wait bootStale shutDown backUpHost backUpHost`)
	faultNames = strings.Fields(`restart powerCut powerCut full full readError writeError flushError delete replace
		poolFull unmount rollBack`)
	// longActions make many system calls, and so get most of the faults.
	longActions = strings.Fields(`commit sync resync seed failover moveHere bootStale shutDown setAside reclaim merge reboot`)
)

// openings begin half of the plans with a situation that random steps rarely reach.
var openings = []func(p *plan, n, m int){
	func(p *plan, n, m int) { // The first guest has left hamgr's copy in a planned move.
		p.steps = []step{
			{action: "sync"}, {action: "moveHere", n: n, m: m}, {action: "write", n: m, m: n}, {action: "move", n: 1},
		}
	},
	func(p *plan, n, m int) { // It has left the user's images.
		p.steps = []step{{action: "reside"}, {action: "write", n: m, m: n}, {action: "move", n: 1}}
	},
	func(p *plan, n, m int) { // It has a stale replica in the pool, and has grown since.
		p.pooled = append([]int{1 + n%2}, make([]int, len(p.guests)-1)...)
		p.steps = []step{{action: "sync"}, {action: "disconnect"}, {action: "write", n: 50, m: 32 + m/2}}
		if m%2 == 1 {
			p.steps = append(p.steps, step{action: "resync", n: n, m: m, fault: fault{kind: "poolFull", n: n}})
		}
	},
	func(p *plan, n, m int) { // It has a stale replica, and the other guests have begun their syncs.
		p.steps = []step{{action: "sync"}, {action: "disconnect"}}
		for guest := 1; guest < len(p.guests); guest++ {
			p.steps = append(p.steps, step{action: "sync", guest: guest, n: 45})
		}
		p.steps = append(p.steps, step{action: "resync", n: n, m: m})
	},
	func(p *plan, n, m int) { // It has an unfinished copy on both file systems, and the pool stalls.
		p.guests[0], p.pooled = 2, append([]int{1}, make([]int, len(p.guests)-1)...)
		p.steps = []step{{action: "sync", guest: 1}, {action: "seed"}}
		if n%4 == 0 {
			p.steps = append(p.steps, step{action: "disconnect"})
		}
		p.steps = append(p.steps, step{action: "stall", n: n, m: m})
	},
}

// ownOpenings begin the plans of a guest whose replica lies over the images of its owner.
var ownOpenings = [][]step{
	{{action: "move", n: 1}},
	{{action: "move", n: 0}},
	{{action: "sync"}, {action: "commit"}},
	{{action: "sync"}, {action: "moveHere"}, {action: "write"}, {action: "discard"}, {action: "move", n: 1}},
}

// drawOwnPlan returns a plan for such a guest.
func drawOwnPlan(t *rapid.T) plan {
	p := plan{capacity: roomy, guests: []int{1 + uniform(2).Draw(t, "disks")}, pooled: []int{uniform(3).Draw(t, "pooled")}}
	p.steps = []step{{action: "own"}, {action: "write", n: 20, m: 20}}
	for _, s := range ownOpenings[uniform(len(ownOpenings)).Draw(t, "opening")] {
		if s.action != "move" && s.action != "sync" {
			s.n, s.m = uniform(64).Draw(t, "n"), uniform(64).Draw(t, "m")
		}
		p.steps = append(p.steps, s)
	}

	actions := append(drawSubset(t, actionNames), "sync", "resync", "loseBase", "takeName")
	faults := append(drawSubset(t, faultNames), "kill", "powerCut")
	steps := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) step { return drawStep(t, 1, actions, faults) }), 0, 4)
	for range 3 {
		p.steps = append(p.steps, steps.Draw(t, "steps")...)
	}
	return p
}

// drawReturnPlan returns a plan for a guest that leaves its own images and comes back to them, again and again. Those
// images lose what is unflushed in a power cut.
func drawReturnPlan(t *rapid.T) plan {
	p := plan{capacity: roomy, guests: []int{1 + uniform(2).Draw(t, "disks")}, pooled: []int{uniform(3).Draw(t, "pooled")}}
	p.steps = []step{{action: "own", n: 1}}
	faults := strings.Fields("kill powerCut powerCut restart")
	others := strings.Fields(`write write discard commit grow wait resync merge setAside reclaim changeBases changeBases loseBase
		reboot reboot takeName takeName`)
	for range rapid.IntRange(1, 3).Draw(t, "rounds") {
		for _, actions := range [][]string{{"move"}, {"setAside"}, {"resync"}, {"moveHere", "failover"}, {"reboot", "write"}, {"merge"}} {
			if rapid.Bool().Draw(t, "other") {
				p.steps = append(p.steps, drawStep(t, 1, others, faults))
			}
			s := drawStep(t, 1, actions, faults)
			if s.action == "resync" { // It has to succeed, or the guest could not come back.
				s = step{action: "resync", n: s.n % 44, m: s.m}
			}
			p.steps = append(p.steps, s)
		}
	}
	return p
}

// uniform returns numbers below n with equal probability. The generators of rapid prefer small ones.
func uniform(n int) *rapid.Generator[int] {
	return rapid.Custom(func(t *rapid.T) (value int) {
		for range 10 {
			if value *= 2; rapid.Bool().Draw(t, "bit") {
				value++
			}
		}
		return value * n >> 10
	})
}

func drawPlan(t *rapid.T) plan {
	p := plan{capacity: roomy, guests: rapid.SliceOfN(rapid.IntRange(1, 2), 2, 3).Draw(t, "guests")}
	if uniform(4).Draw(t, "tight") > 0 {
		p.capacity = 384 + 32*uniform(48).Draw(t, "capacity")
	}
	if rapid.Bool().Draw(t, "pool") {
		p.pooled = rapid.SliceOfN(uniform(3), len(p.guests), len(p.guests)).Draw(t, "pooled")
	}

	actions, faults := append(drawSubset(t, actionNames), "sync", "resync"), append(drawSubset(t, faultNames), "kill")
	most := 7
	if i := uniform(2*len(openings)).Draw(t, "opening") - len(openings); i >= 0 {
		openings[i](&p, uniform(64).Draw(t, "n"), uniform(64).Draw(t, "m"))
		most = 4
	}

	steps := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) step {
		return drawStep(t, len(p.guests), actions, faults)
	}), 0, most)
	for range 3 { // Several short lists make a long plan that can still shrink to nothing.
		p.steps = append(p.steps, steps.Draw(t, "steps")...)
	}
	return p
}

// drawSubset returns about half of the names. A plan with few kinds of steps reaches situations that the others would
// undo.
func drawSubset(t *rapid.T, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !rapid.Bool().Draw(t, name) })
}

func drawStep(t *rapid.T, guests int, actions, faults []string) step {
	s := step{
		action: actions[uniform(len(actions)).Draw(t, "action")],
		guest:  max(0, uniform(guests+1).Draw(t, "guest")-1), // The first guest gets a longer history.
		n:      uniform(64).Draw(t, "n"), m: uniform(64).Draw(t, "m"),
	}
	odds := 8
	if slices.Contains(longActions, s.action) {
		odds = 2
	}
	if uniform(odds).Draw(t, "faulty") == odds-1 {
		s.fault = fault{
			kind:  faults[uniform(len(faults)).Draw(t, "fault")],
			after: uniform(16<<uniform(3).Draw(t, "scale")).Draw(t, "after"),
			late:  rapid.Bool().Draw(t, "late"),
			n:     uniform(64).Draw(t, "variant"),
		}
	}
	return s
}

// String returns the plan as Go code.
func (p plan) String() string {
	text := fmt.Sprintf("{%d, %#v, %#v, []step{\n", p.capacity, p.guests, p.pooled)
	for _, s := range p.steps {
		text += fmt.Sprintf("\t%v,\n", s)
	}
	return text + "}}"
}

func (s step) String() string {
	f := ""
	if s.fault.kind != "" {
		f = fmt.Sprintf("%q, %d, %t, %d", s.fault.kind, s.fault.after, s.fault.late, s.fault.n)
	}
	return fmt.Sprintf("{%q, %d, %d, %d, fault{%s}}", s.action, s.guest, s.n, s.m, f)
}
