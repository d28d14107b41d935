package alarm

import (
	"cmp"

	"github.com/hamgr/hamgr/internal/oldtext"
)

// aboutDevice reports whether the alarm is about a faulty device of a host. Its Target is that device.
func (n Notice) aboutDevice() bool {
	return n.Type == Storage || n.Type == StateDisk || n.Type == GuestNetwork
}

// supersedes reports whether an active alarm has changed enough to be sent again. That is the case when a stalled
// disk fails, but not when only the list of affected guests changes.
func (n Notice) supersedes(old Notice) bool {
	if n.aboutDevice() {
		return n.fault != cmp.Or(old.fault, oldtext.DeviceFault(old.Cause))
	}
	return n.Type == Network && n.Cause != old.Cause
}
