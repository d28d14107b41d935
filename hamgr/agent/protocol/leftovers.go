package protocol

import "github.com/hamgr/hamgr/hamgr/core"

// LeftCopy describes a running domain that an earlier daemon may have left behind.
type LeftCopy struct {
	UUID string
	// Blocked means that hamgr's buffer or gate is on its taps, so it was protected here. A domain without them was
	// started since, and CareOf decides about it.
	Blocked bool
	// HasJob means that a job of this daemon looks after the guest.
	HasJob bool
}

// LeftoverDuty decides what a node does with a copy of the named guest: Release, Fence, or Stop to leave it alone.
func LeftoverDuty(node, name string, s core.State, found LeftCopy) Duty {
	left, ok := Leftovers(node, s)[name]
	if !ok || left.UUID != found.UUID || !found.Blocked || found.HasJob {
		return Stop
	}
	return left.Duty
}
