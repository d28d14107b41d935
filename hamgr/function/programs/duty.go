package programs

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

const (
	// absence is for how long a program may be away that nobody else can stand in for. It is being restarted, or upgraded.
	absence = 10 * time.Second
	// unheard is for how long a service keeps its address while its output waits for a backup that is gone. The managers decide sooner.
	unheard = time.Second
)

// program is what a host knows of a function's program there.
type program struct {
	here  bool          // it is connected
	known bool          // it has been since this process began
	away  time.Duration // for how long it has not been, or, if it never was, for how long this process has waited for it
	lone  time.Duration // for how long its output has waited for a backup that is gone
	mute  time.Duration // for how long it has not followed its newest order
	anew  bool          // it was restarted while nobody else had its entries, and people have not heard of that
	talk.Function
}

// serves says that it answers, and may be heard.
func (p program) serves() bool {
	return p.here && p.Serves && (p.lone == 0 || p.lone < unheard)
}

// A function counts generations by twos: after an even one, which the managers have given, comes that of a side that goes on alone after the end of
// the protection.
func orderOf(generation uint64) uint64    { return 2 * generation }
func releasedBy(generation uint64) uint64 { return 2*generation + 1 }

// duty is what a host has the program do, and what it tells the managers, if anything. It decides nothing about who may serve. Without a
// generation the program goes on as it is.
func duty(node string, s core.State, name string, x program) (h talk.Host, c core.Command) {
	p, protected := s.Protections[name]
	if !protected {
		return afterwards(node, s.Ended, name), c
	}
	h.Generation, h.Master = orderOf(p.Generation), p.Primary == node
	c = core.Command{Domain: name, Generation: p.Generation}
	switch {
	case p.Backup == node && !x.here && (x.known || x.away > absence):
		c.Kind, c.Backup, c.Cause = core.GoSolo, node, notThere(name, node)
	case !h.Master:
	case p.Phase == core.Solo, p.Phase == core.Syncing:
		c = alone(p, x, c)
	case p.Phase == core.Protected:
		c = guarded(p, x, c)
	case p.Phase == core.Recovering:
		h.Empty, h.Heir = p.ColdStart, !p.ColdStart
		if c = taken(p, x, c); c.Kind == core.GiveBack || c.Kind == core.MarkLost {
			h = talk.Host{} // it must not begin without its state
		}
	case p.Phase == core.Lost:
		h, c = lost(p, x, c)
	}
	return h, c
}

// afterwards is for a function that is protected no more: it goes on where it was.
func afterwards(node string, ended map[string]core.Ended, name string) (h talk.Host) {
	if e, ok := ended[name]; ok && e.UUID == UUID(name) {
		h.Generation, h.Master = releasedBy(e.Generation), e.Primary == node
	}
	return h
}

func notThere(name, node string) string {
	return fmt.Sprintf("the program of %s is not running on %s", name, node)
}

func restarted(p core.Protection) string {
	return fmt.Sprintf("the program of %s was restarted on %s", p.Domain, p.Primary)
}

// reported says that the program follows the newest order, and how that went.
func reported(p core.Protection, x program, events ...vnf.Event) bool {
	return x.here && x.Generation == orderOf(p.Generation) && slices.Contains(events, vnf.Event(x.Event))
}

// alone is for a side that nobody can stand in for.
func alone(p core.Protection, x program, c core.Command) core.Command {
	switch {
	case !x.here && x.away > absence:
		c.Kind, c.Cause, c.Stopped = core.MarkLost, notThere(p.Domain, p.Primary), true
	case x.anew:
		c.Kind, c.Cause = core.Trouble, restarted(p)+" and lost its state, because it had no replica"
	case reported(p, x, vnf.Hangs):
		c.Kind, c.Cause = core.Trouble, x.Error
	case p.Phase != core.Syncing:
	case reported(p, x, vnf.Copied):
		c.Kind = core.Synced
	case reported(p, x, vnf.Lost, vnf.Refused):
		c.Kind, c.Backup, c.Cause = core.GoSolo, p.Backup, x.Error
	}
	return c
}

// guarded is for a side whose backup has everything.
func guarded(p core.Protection, x program, c core.Command) core.Command {
	switch {
	case !x.here && !x.known && x.away < absence: // hamgr has just begun, and perhaps the whole host
	case !x.here:
		c.Kind, c.CannotEmit, c.Cause = core.FailOver, true, notThere(p.Domain, p.Primary)
	case !x.Whole:
		c.Kind, c.CannotEmit, c.Cause = core.FailOver, true, restarted(p)
	case reported(p, x, vnf.Hangs):
		c.Kind, c.CannotEmit, c.Cause = core.FailOver, true, x.Error
	case reported(p, x, vnf.Lost, vnf.Refused):
		c.Kind, c.Backup, c.Cause = core.GoSolo, p.Backup, x.Error
	case p.Moving:
		c.Kind, c.Planned, c.Cause = core.FailOver, true, "it was handed over"
	}
	return c
}

// taken is for a side that is to take over, or to begin anew.
func taken(p core.Protection, x program, c core.Command) core.Command {
	failed := func(why string) core.Command { return protocol.NotRestored(p, why, true) }
	switch {
	case reported(p, x, vnf.Serving, vnf.Hangs):
		c.Kind = core.Restored
	case !x.here && x.away > absence:
		return failed(notThere(p.Domain, p.Primary))
	case !x.here:
	case x.Generation == orderOf(p.Generation) && x.Error != "":
		return failed(x.Error)
	case x.mute > absence: // it may still serve one day, so nobody else may
		return protocol.NotRestored(p, fmt.Sprintf("the program of %s is not responding on %s; restart it there", p.Domain, p.Primary), false)
	}
	return c
}

// lost is for a host that was only out of reach: the program may have served all the time. Else the managers have it begin anew.
func lost(p core.Protection, x program, c core.Command) (talk.Host, core.Command) {
	if x.here && x.Whole && x.Serves {
		c.Kind = core.Restored
	} else if x.here && p.Former != "" {
		c = protocol.NotRestored(p, restarted(p), true)
	}
	return talk.Host{}, c
}
