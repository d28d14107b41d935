package apiv1

import (
	"fmt"
	"time"
)

// SeedProgress is the progress of the copy of a guest's disks that precedes a drain or a move.
type SeedProgress struct {
	Percent          int `json:"percent"`
	RemainingSeconds int `json:"remaining_s,omitempty"` // an estimate; absent while it is unknown
}

// IsSeeding reports whether a guest has a seed that has not failed. The copy of a guest that is off counts as one.
func (p ProtectionStatus) IsSeeding() bool {
	return p.Seed.Host+p.Transfer.Host != "" && p.Seed.Problem+p.Transfer.Problem == ""
}

// Seeding describes the guest's seed in a phrase. It is empty if there is none.
func (p ProtectionStatus) Seeding() string {
	text := "seeding its disks on " + p.Seed.Host
	switch {
	case !p.IsSeeding():
		return p.Seed.Failure() + p.Transfer.Failure()
	case p.Seed.Ready:
		return "its disks are seeded on " + p.Seed.Host
	case p.Transfer.Host != "":
		text = "copying its disks to " + p.Transfer.Host
	}
	if p.Stats == nil || p.Stats.Seed == nil {
		return text
	}
	text += fmt.Sprintf(", %d%%", p.Stats.Seed.Percent)
	if left := p.Stats.Seed.RemainingSeconds; left > 0 {
		text += ", about " + Roughly(time.Duration(left)*time.Second) + " left"
	}
	return text
}

// seedStep changes with each SyncStep percent of the seed, which is when its progress is worth another line.
func (p ProtectionStatus) seedStep() int {
	if p.Stats == nil || p.Stats.Seed == nil {
		return 0
	}
	return p.Stats.Seed.Percent / SyncStep
}
