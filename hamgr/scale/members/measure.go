package members

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// maxTCPIdle is how long a TCP connection can be idle and still be in use. Linux sends keepalives after two hours.
const maxTCPIdle = 2*time.Hour + 15*time.Minute

const (
	// drainedRounds is how many consecutive rounds must find no old flow. One is not enough, because a listing can miss
	// a flow that moves between BPF maps.
	drainedRounds = 2
	// A hidden member that has dropped minRefusedFlows new flows within newFlowWindow, and handled none, has not
	// finished booting. The visible member is exempt, because it may be the target of a flood.
	minRefusedFlows = 10
	newFlowWindow   = 15 * time.Second
)

// measure updates a member's statistics, and evaluates its load and its remaining old flows.
func (c *reconciler) measure(x *member) (found measured, err error) {
	var s apiv1.ScaleStats
	err = withTables(c.info.NICs, func(t *steer.Tables) error {
		if err := x.forget(t, c.g, c.number); err != nil {
			return err
		}
		flows, err := t.Flows(maxTCPIdle)
		if err != nil {
			return err
		}

		s = tally(flows, c.g, c.number)
		s.Slots = c.g.Slots // apply has just written them to the tables
		if c.number != c.g.Heard && slices.Contains(c.g.Slots, c.number) {
			taken, refused, err := t.Answers(newFlowWindow)
			if err != nil {
				return err
			}
			found.notHandling = taken == 0 && refused >= minRefusedFlows
		}
		s.Delivered, s.SentOn, _, err = t.Packets()
		return err
	})
	if err != nil {
		return found, err
	}

	s.CPU, s.Dropped = x.load.cpuPercent(c.info), dropped(c.info.NICs)
	x.drained++
	if s.Old > 0 || !c.self().Draining {
		x.drained = 0
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	x.load.note(s, x.stats.Dropped)
	s.Problem, x.stats = x.stats.Problem, s
	found.drained, found.load = x.drained >= drainedRounds, x.load.load(c.self().Load)
	return found, nil
}

// tally counts a member's flows, and the old ones among them, whose slot now belongs to another member. A flow other
// than TCP has no explicit end, so it counts as ended once it has been idle for the group's watch time.
func tally(flows []steer.Known, g core.ScaleGroup, number int) (s apiv1.ScaleStats) {
	for _, f := range flows {
		if f.Proto != unix.IPPROTO_TCP && f.Idle > g.Watch {
			continue
		}
		s.Flows++
		if g.Slots[f.Slot] != number && !f.ByGuest {
			s.Old++
			s.OldestSeconds = max(s.OldestSeconds, int(f.Age/time.Second))
		}
	}
	return s
}
