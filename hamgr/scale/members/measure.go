package members

import (
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// silentMost is for how long a TCP connection can be silent and still be in use: Linux looks after 2 hours whether the other end is there.
const silentMost = 2*time.Hour + 15*time.Minute

const (
	// enoughLooks is more than one: a flow that changes its table is missed by a look.
	enoughLooks = 2
	// A copy that has got so many new flows and done nothing with any has not booted. The one that is heard may be flooded, and goes on.
	enoughFlows = 10
	newFlows    = 15 * time.Second
)

// measure notes what a member has to do, and how many flows it has in slots of others.
func (c *care) measure(x *member) (found measured, err error) {
	var s apiv1.ScaleStats
	err = tables(c.info.NICs, func(t *steer.Tables) error {
		if err := x.forget(t, c.g, c.number); err != nil {
			return err
		}
		flows, err := t.Flows(silentMost)
		if err != nil {
			return err
		}
		s = tally(flows, c.g, c.number)
		s.Slots = c.g.Slots // apply has just had the tables say so
		if c.number != c.g.Heard && slices.Contains(c.g.Slots, c.number) {
			taken, refused, err := t.Answers(newFlows)
			if err != nil {
				return err
			}
			found.idle = taken == 0 && refused >= enoughFlows
		}
		s.Delivered, s.SentOn, _, err = t.Packets()
		return err
	})
	if err != nil {
		return found, err
	}
	s.CPU, s.Dropped = x.load.busy(c.info), dropped(c.info.NICs)
	if x.drained++; s.Old > 0 || !c.one().Draining {
		x.drained = 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	x.load.note(s, x.stats.Dropped)
	s.Problem, x.stats = x.stats.Problem, s
	found.drained, found.load = x.drained >= enoughLooks, x.load.load(c.one().Load)
	return found, nil
}

// tally tells a member's flows by who would get them today. What has no end in its protocol has ended when it was silent for as long as flows
// are watched before a split.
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

// ScaleStats are those of the members here, by domain.
func (m *Members) ScaleStats() map[string]apiv1.ScaleStats {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[string]apiv1.ScaleStats{}
	for _, x := range m.here {
		if x.domain != "" {
			all[x.domain] = x.stats
		}
	}
	return all
}

// hostNumber is another one for each host.
func hostNumber(name string, s core.State) byte {
	return byte(slices.Index(slices.Sorted(maps.Keys(s.Nodes)), name))
}

func addresses(texts []string) (out []netip.Addr, err error) {
	for _, text := range texts {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return nil, err
		}
		out = append(out, a)
	}
	return out, nil
}

const (
	// A member is overloaded when its virtual CPUs are that busy, in percent, or its network card loses packets, for busyFor. It has little to do
	// when they are idle for idleFor: with one member less, the others would still not be busy.
	busyAbove, idleBelow = 90, 30
	busyFor, idleFor     = 30 * time.Second, 5 * time.Minute
)

// loadMeter finds out what a guest has to do.
type loadMeter struct {
	at   time.Time
	used time.Duration
	last int

	found core.MemberLoad // at the last look
	since time.Time       // when it was found first
}

// ticks is how many units of a process's times a second has: USER_HZ, which is the same on all of Linux's architectures that KVM has.
const ticks = 100

// busy is for how much of the time since the last look the guest's QEMU has used its CPUs, in percent of them all.
func (l *loadMeter) busy(info virt.Info) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", info.PID))
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(text), ") ") // the name before may contain anything
	var user, system int64
	if f := strings.Fields(rest); len(f) > 12 {
		_, _ = fmt.Sscan(f[11]+" "+f[12], &user, &system)
	}
	now, used := time.Now(), time.Duration(user+system)*time.Second/ticks
	if passed := now.Sub(l.at); !l.at.IsZero() && passed > 0 && used >= l.used {
		l.last = int(100 * (used - l.used) / passed / time.Duration(max(1, guestxml.CPUs(info.Domain))))
	}
	l.at, l.used = now, used
	return l.last
}

// note keeps since when a member has been overloaded, or has had little to do.
func (l *loadMeter) note(s apiv1.ScaleStats, droppedBefore uint64) {
	found := core.MemberLoad("")
	switch {
	case s.CPU >= busyAbove || droppedBefore > 0 && s.Dropped > droppedBefore:
		found = core.MemberBusy
	case s.CPU <= idleBelow:
		found = core.MemberIdle
	}
	if found != l.found || l.since.IsZero() {
		l.found, l.since = found, time.Now()
	}
}

// load is what has held for long enough to be said.
func (l *loadMeter) load(said core.MemberLoad) core.MemberLoad {
	lasts := time.Since(l.since)
	switch {
	case l.found == core.MemberBusy && lasts >= busyFor, l.found == core.MemberIdle && lasts >= idleFor:
		return l.found
	case l.found != said && lasts >= busyFor:
		return ""
	}
	return said
}

// dropped is how many packets a guest's network cards did not take in time.
func dropped(nics []virt.NIC) (n uint64) {
	for _, nic := range nics {
		if l, err := netlink.LinkByName(nic.Tap); err == nil && l.Attrs().Statistics != nil {
			n += l.Attrs().Statistics.TxDropped
		}
	}
	return n
}
