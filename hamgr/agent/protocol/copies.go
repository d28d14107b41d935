package protocol

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Local is what a host's libvirt has of a guest, whoever has defined or started it there.
type Local struct {
	UUID      string // empty: libvirt does not know the guest
	Stray     bool   // it runs, and is neither hamgr's standby nor in the hands of this host's hamgr
	Marked    bool   // hamgr stands before its network, so it was protected here; asked of the former host only
	CutOff    bool   // from the network, by hamgr
	Autostart bool
	Suspended bool // of a guest that runs without a replica
	Booted    bool // this host has, since the guest ran here; asked of the primary of a lost guest, and of one with autostart that is off
}

// Care is what a host does so that there is one copy of a protected guest, beside its own part in the
// protection. Each step can be repeated: what could not be done now is found again.
type Care struct {
	CutOff          bool      // cut the copy here off from the network. It is not ended: somebody has started it
	Reconnect       bool      // give it its network back
	SwitchAutostart bool      // off if it is on, on if it is off
	Tell            core.Kind // then tell the cluster; empty: there is nothing to tell
}

// CareOf says what a node does about a guest, by name, that is or was protected.
//
// libvirt must not start a protected guest with its host: it may run elsewhere by then. So autostart is
// off while the guest is protected. The cluster remembers it first, and the host that has the guest at
// the end switches it on again.
//
// While checkpoints are taken, the session knows whether the guest is suspended. Without a session it is
// seen here.
//
// The former host keeps the copy that it had. One without hamgr's marks was started there since: the guest may run
// already on the host that was to restore it, and that host may be out of reach.
//
// A copy that was cut off is the guest again when it is protected here, or when the protection has ended
// and the guest with it. While the guest may run elsewhere, the copy stays cut off. If the cluster has never heard
// of the copy, the protection had ended before, and this host did not know: it was no copy.
//
// A lost guest with autostart is started when its host has booted, as libvirt would have done. So the cluster is told of that.
//
// The cluster is told when a guest that is off was started, or undefined, which ends its protection. If a protection has ended with a
// shutdown and the guest is started again, people are told that it is not protected.
func CareOf(node, name string, s core.State, here Local) Care {
	p, protected := s.Protections[name]
	if !protected {
		return careAfterwards(node, s.Ended[name], here)
	}
	if here.UUID != p.UUID {
		here = Local{} // another guest has that name here
	}
	if p.Primary != node {
		here.Stray = here.Stray && !(p.Former == node && here.Marked)
		return careElsewhere(node, p, here)
	}
	c := Care{Reconnect: here.CutOff && MayKeep(p, 0), SwitchAutostart: here.Autostart && p.Autostart}
	if p.Transfer.Move && p.Transfer.Active() { // The move may be complete already. Otherwise Started ends it.
		c.CutOff, c.Reconnect = here.Stray, false
	}
	switch {
	case here.Autostart && !p.Autostart:
		c.Tell = core.AutostartNoted
	case slices.Contains(p.Copies, node): // it is the guest now
		c.Tell = core.CopyGone
	case p.Phase == core.Off && here.UUID == "":
		c.Tell = core.Unprotect
	case p.Phase == core.Off && here.Stray:
		c.Tell = core.Started
	case here.Booted && !p.Booted && (p.Phase == core.Lost || p.Phase == core.Off):
		c.Tell = core.HostBooted
	case p.Phase == core.Solo && here.Suspended && !p.Suspended:
		c.Tell = core.Suspended
	case p.Phase == core.Solo && !here.Suspended && p.Suspended:
		c.Tell = core.Resumed
	}
	return c
}

// careElsewhere is for a guest whose primary is another node. People are told of a copy that still runs when it is seen again,
// cut off: after a move, hamgr itself is about to end the one that was left here.
func careElsewhere(node string, p core.Protection, here Local) Care {
	c := Care{CutOff: here.Stray, SwitchAutostart: here.Autostart}
	switch known := slices.Contains(p.Copies, node); {
	case here.Stray && here.CutOff && !known:
		c.Tell = core.CopyFound
	case known && !here.Stray:
		c.Tell = core.CopyGone
	}
	return c
}

// careAfterwards is for a guest whose protection is over.
func careAfterwards(node string, e core.Ended, here Local) Care {
	same := here.UUID == e.UUID
	known := slices.Contains(e.Copies, node) && e.Primary != node
	c := Care{Reconnect: here.CutOff && same && (e.Gone || !known)}
	if e.Primary == node && e.Autostart {
		c.SwitchAutostart, c.Tell = same && !here.Autostart, core.AutostartRestored
		return c
	}
	switch runs := same && here.Stray; {
	case e.Primary != node || e.ShutDown.IsZero() || runs == e.Again:
	case runs:
		c.Tell = core.RunsAgain
	default:
		c.Tell = core.EndedAgain
	}
	return c
}
