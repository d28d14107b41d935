package alarm

import "github.com/hamgr/hamgr/hamgr/internal/problem"

// aboutDevice reports whether the alarm is about a faulty device of a host. Its Target is that device.
func (n Notice) aboutDevice() bool {
	return n.Type == Storage || n.Type == StateDisk || n.Type == GuestNetwork
}

// supersedes reports whether an active alarm has changed enough to be sent again. A disk that stalls and then fails
// has, but not one that another guest has left.
func (n Notice) supersedes(old Notice) bool {
	if n.aboutDevice() {
		return problem.WithoutUsers(n.Cause) != problem.WithoutUsers(old.Cause)
	}
	return n.Type == Network && n.Cause != old.Cause
}
