package command

import (
	"cmp"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// minStall is how long the figures of a copy may stand still. A large guest gets longer, because they are
	// percentages.
	minStall = 10 * time.Minute
	// maxGenerations limits the generations of a guest that count as progress. A drain or a move needs at most five, so
	// further ones are repeated attempts.
	maxGenerations = 6
)

// RunningCopies returns the generation of each guest that is in an initial sync, a seed or a live migration.
func RunningCopies(s apiv1.Status, guest string) map[string]uint64 {
	copies := map[string]uint64{}
	for _, p := range s.Protections {
		migrating := p.Moving && p.Mode == core.ModeRestart && BlockedPort(p) == "" && p.AwaitedFlush() == ""
		seeding := p.IsSeeding() && !p.Seed.Ready
		selected := guest == "" || p.Domain == guest
		if selected && (p.Phase == core.Syncing || migrating || seeding) {
			copies[p.Domain] = p.Generation
		}
	}
	return copies
}

// copyProgress follows the guests in successive statuses.
type copyProgress struct {
	began  time.Time
	guests map[string]*guestProgress
}

type guestProgress struct {
	figures         copyFigures
	changed         time.Time // when the figures were first seen
	firstGeneration uint64
}

// copyFigures change while a guest's copy advances. A live migration reports none.
type copyFigures struct {
	generation, replicaBytes           uint64
	syncPercent, seedPercent, throttle int
}

// advancing returns the guests whose copies make progress, for whileCopying. All of a guest's copies count as one.
func (c copyProgress) advancing(s apiv1.Status, guest string) map[string]uint64 {
	copies := RunningCopies(s, guest)
	for _, p := range s.Protections {
		if _, running := copies[p.Domain]; running && c.advances(p) {
			copies[p.Domain] = 1
		} else {
			delete(copies, p.Domain)
		}
	}
	return copies
}

func (c copyProgress) advances(p apiv1.ProtectionStatus) bool {
	if p.Moving { // Its host ends a live migration that does not converge. Further attempts are no progress.
		return p.Stats != nil && !p.MoveFailedAt.After(c.began)
	}

	stats := cmp.Or(p.Stats, &apiv1.Stats{})
	now := copyFigures{generation: p.Generation, seedPercent: cmp.Or(stats.Seed, &apiv1.SeedProgress{}).Percent}
	if p.Phase == core.Syncing { // The replica of a protected guest changes all the time.
		now.replicaBytes, now.syncPercent, now.throttle = stats.ReplicaDisk, stats.SyncPercent, stats.SyncThrottle
	}
	g := c.guests[p.Domain]
	if g == nil {
		g = &guestProgress{firstGeneration: p.Generation}
		c.guests[p.Domain] = g
	}
	if now != g.figures {
		g.figures, g.changed = now, time.Now()
	}
	stall := max(minStall, p.SyncTime(true)/10)
	return time.Since(g.changed) <= stall && p.Generation < g.firstGeneration+maxGenerations
}

// BlockedPort describes the bridge port that the guest waits for, if any.
func BlockedPort(p apiv1.ProtectionStatus) string { return cmp.Or(p.Stats, &apiv1.Stats{}).BlockedPort }
