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

// A network function is a program that runs on several hosts, and replicates its own state (package vnf). hamgr sends
// each instance an "order", which assigns its role for one generation. The instance on the primary is the master, and
// the one on the backup host holds the replica.

const (
	// restartGrace is how long a program may be disconnected before it is given up, if no peer can take over. It may be
	// restarting for an upgrade.
	restartGrace = 10 * time.Second
	// blockedGrace is how long a function keeps its service address while its output is held for a disconnected backup.
	// The managers normally decide sooner.
	blockedGrace = time.Second
)

// program is a snapshot of what a host knows about a function's local program.
type program struct {
	connected       bool
	known           bool          // it has connected since this daemon started
	absentFor       time.Duration // the time since it disconnected, or since this daemon started
	blockedFor      time.Duration // how long its output has been held for a disconnected backup
	orderIgnoredFor time.Duration // how long it has failed to confirm its latest order
	lostState       bool          // it was restarted while it had the only copy; not reported yet
	talk.Function
}

// serves reports whether the program is serving, and should have the service address.
func (p program) serves() bool {
	return p.connected && p.Serves && p.blockedFor < blockedGrace
}

// A program's generations are twice the cluster's. That leaves the following odd number for the final order, which lets
// the primary continue alone after the protection has ended.
func orderGeneration(generation uint64) uint64   { return 2 * generation }
func releaseGeneration(generation uint64) uint64 { return 2*generation + 1 }

// duty returns the order for the program on node, and the command to report to the managers. Either may be empty. An
// order without a generation lets the program continue as it is. Who may serve is decided by the cluster, never here.
func duty(node string, s core.State, name string, x program) (h talk.Host, c core.Command) {
	p, protected := s.Protections[name]
	if !protected {
		return orderAfterUnprotect(node, s.Ended, name), c
	}
	h.Generation, h.Master = orderGeneration(p.Generation), p.Primary == node
	c = core.Command{Domain: name, Generation: p.Generation}
	switch {
	case p.Backup == node && !x.connected && (x.known || x.absentFor > restartGrace):
		c.Kind, c.Backup, c.Cause = core.GoSolo, node, notRunningCause(name, node)
	case !h.Master:
	case p.Phase == core.Solo, p.Phase == core.Syncing:
		c = reportUnprotected(p, x, c)
	case p.Phase == core.Protected:
		c = reportProtected(p, x, c)
	case p.Phase == core.Recovering:
		h.Empty = p.Recovery().BootsDefinition()
		h.Heir = !h.Empty
		c = reportRecovering(p, x, c)
		if c.Kind == core.GiveBack || c.Kind == core.MarkLost {
			h = talk.Host{} // it must not start serving without its state
		}
	case p.Phase == core.Lost:
		h, c = reportLost(p, x, c)
	}
	return h, c
}

// orderAfterUnprotect returns the order for a function whose protection has ended. It keeps serving on its last
// primary.
func orderAfterUnprotect(node string, ended map[string]core.Ended, name string) (h talk.Host) {
	if e, ok := ended[name]; ok && e.UUID == UUID(name) {
		h.Generation, h.Master = releaseGeneration(e.Generation), e.Primary == node
	}
	return h
}

func notRunningCause(name, node string) string {
	return fmt.Sprintf("the program of %s is not running on %s", name, node)
}

func restartedCause(p core.Protection) string {
	return fmt.Sprintf("the program of %s was restarted on %s", p.Domain, p.Primary)
}

// reported reports whether the program has received the current order, and has responded with one of the events.
func reported(p core.Protection, x program, events ...vnf.Event) bool {
	return x.connected && x.Generation == orderGeneration(p.Generation) && slices.Contains(events, vnf.Event(x.Event))
}

// reportUnprotected completes c for a primary whose function has no complete replica.
func reportUnprotected(p core.Protection, x program, c core.Command) core.Command {
	switch {
	case !x.connected && x.absentFor > restartGrace:
		c.Kind, c.Cause, c.Stopped = core.MarkLost, notRunningCause(p.Domain, p.Primary), true
	case x.lostState:
		c.Kind, c.Cause = core.Trouble, restartedCause(p)+" and lost its state, because it had no replica"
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

// reportProtected completes c for a primary whose backup host has a complete replica.
func reportProtected(p core.Protection, x program, c core.Command) core.Command {
	switch {
	case !x.connected && !x.known && x.absentFor < restartGrace: // this daemon, or the whole host, has just started
	case !x.connected:
		c.Kind, c.CannotEmit, c.Cause = core.FailOver, true, notRunningCause(p.Domain, p.Primary)
	case !x.Whole:
		c.Kind, c.CannotEmit, c.Cause = core.FailOver, true, restartedCause(p)
	case reported(p, x, vnf.Hangs):
		c.Kind, c.CannotEmit, c.Cause = core.FailOver, true, x.Error
	case reported(p, x, vnf.Lost, vnf.Refused):
		c.Kind, c.Backup, c.Cause = core.GoSolo, p.Backup, x.Error
	case p.Moving:
		c.Kind, c.Planned, c.Cause = core.FailOver, true, "it was handed over"
	}
	return c
}

// reportRecovering completes c for a host that has been told to take over, or to restart the function empty.
func reportRecovering(p core.Protection, x program, c core.Command) core.Command {
	failed := func(why string) core.Command { return protocol.NotRestored(p, why, true) }
	switch {
	case reported(p, x, vnf.Serving, vnf.Hangs):
		c.Kind = core.Restored
	case !x.connected && x.absentFor > restartGrace:
		return failed(notRunningCause(p.Domain, p.Primary))
	case !x.connected:
	case x.Generation == orderGeneration(p.Generation) && x.Error != "":
		return failed(x.Error)
	case x.orderIgnoredFor > restartGrace: // it could still start serving, so no other host may
		why := fmt.Sprintf("the program of %s is not responding on %s; restart it there", p.Domain, p.Primary)
		return protocol.NotRestored(p, why, false)
	}
	return c
}

// reportLost completes c for the primary of a lost function. If the host was only unreachable, the program may have
// been serving all along. Otherwise the managers restart it empty.
func reportLost(p core.Protection, x program, c core.Command) (talk.Host, core.Command) {
	if x.connected && x.Whole && x.Serves {
		c.Kind = core.Restored
	} else if x.connected && p.Former != "" {
		c = protocol.NotRestored(p, restartedCause(p), true)
	}
	return talk.Host{}, c
}
