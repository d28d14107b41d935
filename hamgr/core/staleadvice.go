package core

import (
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/internal/shell"
)

// BootedSpare returns a message that says which disks the guest was booted from.
func (p Protection) BootedSpare() string {
	if !p.Spare.stale() {
		return "booted from its disks, with all acknowledged writes"
	}
	if p.Spare.Unclean {
		return fmt.Sprintf("booted from %s; the newer disks are on %s", p.Spare.uncleanCopy(), p.Former)
	}
	return fmt.Sprintf("booted from its disks as of %s, without later writes; the newer disks are on %s",
		moment(p.Spare.Of), p.Former)
}

// SpareAdvice tells an operator how a lost guest can be started from its stale replica. It is empty if there is none.
func (p Protection) SpareAdvice() string {
	if p.Spare.Node == "" || !p.mayBootOn(p.Spare.Node) {
		return ""
	}
	if p.Spare.NotBooted != "" {
		return fmt.Sprintf("%s has all of its disks, but could not boot it: %s. "+
			"It will be booted there once that is fixed; run hamgr start %s to retry now",
			p.Spare.Node, p.Spare.NotBooted, shell.Arg(p.Domain))
	}
	if p.Spare.Unclean {
		return fmt.Sprintf("%s has %s. If %s is off and cannot be back soon, "+
			"hamgr start --lose-newer-writes %s starts it from that copy",
			p.Spare.Node, p.Spare.uncleanCopy(), p.Primary, shell.Arg(p.Domain))
	}
	return fmt.Sprintf("%s has its disks as of %s; if %s is powered off and will not be back soon, "+
		"run hamgr start --lose-newer-writes %s to boot from them and discard all later writes",
		p.Spare.Node, moment(p.Spare.Of), p.Primary, shell.Arg(p.Domain))
}

// NotResumed begins the cause of a failed start of a guest whose memory libvirt has saved. Protection.Reason stores
// it, so it is a stored format, and cannot be reworded.
const NotResumed = "its saved memory was not resumed"

// ForAdvice returns p without its stale replica, if the guest can boot from its own disks once its saved memory is
// discarded. The result is only for display.
func (p Protection) ForAdvice(primaryDown bool) Protection {
	if p.Phase == Lost && !primaryDown && strings.Contains(p.Reason, NotResumed) {
		p.Spare = Spare{}
	}
	return p
}

func (r Spare) uncleanCopy() string {
	return "an unclean copy of its disks, which is not crash-consistent: it contains all writes until " + moment(r.Of) +
		" and an arbitrary part of the later ones, so file systems and databases on it may be corrupt"
}

// Warning returns a clause that describes an unclean stale replica, or "" if the replica is crash-consistent.
func (r Spare) Warning() string {
	if !r.Unclean {
		return ""
	}
	return r.Node + " has " + r.uncleanCopy()
}
