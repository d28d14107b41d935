package guestwatch

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// commitsPerProbe is how many commits a probe may have to wait for. An HTTP probe needs two round trips, and each reply
// can wait for two commits.
const commitsPerProbe = 4

// Excuses are the circumstances in which a healthy guest can fail its probe.
type Excuses struct {
	Events *EventLog
	// Unreachable returns why the guest may be cut off from its network, or "".
	Unreachable func() string
	// Delays returns the longest time for which replication has delayed the guest since the previous call, and whether
	// it has throttled the guest.
	Delays func() (longest time.Duration, throttled bool)
}

// Apply reports whether the probe that has just failed may have failed for another reason than a fault in the guest.
func (e Excuses) Apply(p core.Protection) bool {
	longest, throttled := e.Delays()
	slowed := throttled || longest >= p.Probe.Timeout/commitsPerProbe || p.Phase == core.Syncing || p.Moving
	unreachable := !p.Probe.Agent && e.Unreachable() != ""
	rebooting := p.Power.InProgress(time.Now()) ||
		time.Since(e.Events.History().reset) < p.Probe.Interval+p.Probe.Timeout
	pauses := []string{virt.PausedBySleep, virt.PausedByUser, virt.PausedByDiskError}
	paused := p.Frozen || slices.Contains(pauses, virt.PauseReason(p.Domain))
	return slowed || unreachable || rebooting || paused
}
