package virsh

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest's budget for delays holds MaxDelay, and refills at refillPercent of the time. That allows at most one second in
// any ten. Urgent commands need no budget, because a collision would leave the guest running or frozen.
const (
	// MaxDelay is how long after its start a command delays checkpoints, and the longest delay of one checkpoint.
	MaxDelay = 300 * time.Millisecond

	refillPercent = 7
	// loopShare is how much of the budget may be in use when a loop's command starts a delay. The rest is kept for other
	// scripts.
	loopShare = MaxDelay / 3
)

// Guard delays the checkpoints of one guest. It is not safe for concurrent use.
type Guard struct {
	watch          *Watch
	name, uuid, id string
	repaid         time.Time // when the budget will be full again
}

// Guard returns a Guard for a running guest.
func (w *Watch) Guard(guest virt.Info) *Guard {
	g := &Guard{watch: w, name: guest.Name, uuid: plainUUID(guest.UUID)}
	if guest.Domain != nil && guest.Domain.ID != nil {
		g.id = strconv.Itoa(*guest.Domain.ID)
	}
	return g
}

func plainUUID(uuid string) string { return strings.ToLower(strings.ReplaceAll(uuid, "-", "")) }

func (g *Guard) isNamed(domain string) bool {
	return domain != "" && (domain == g.name || domain == g.id || plainUUID(domain) == g.uuid)
}

// Await waits while a command for the guest runs, for at most limit, and returns how long it has waited.
func (g *Guard) Await(ctx context.Context, limit time.Duration) time.Duration {
	began := time.Now()
	used := max(g.repaid.Sub(began), 0) * refillPercent / 100

	var waited, charged time.Duration
	for waited < limit {
		urgent, ordinary := g.running(used <= loopShare)
		if !urgent && (!ordinary || used+charged+pollInterval > MaxDelay) {
			break
		}
		if wait.Sleep(ctx, pollInterval) != nil {
			break
		}
		step := time.Since(began) - waited
		if waited += step; !urgent {
			charged += step
		}
	}
	if charged > 0 {
		g.repaid = time.Now().Add((used + charged) * 100 / refillPercent)
	}
	return waited
}

// running reports which kinds of commands for the guest are running. It ignores those of loops, unless asked.
func (g *Guard) running(loops bool) (urgent, ordinary bool) {
	for _, c := range g.watch.commands() {
		if slices.ContainsFunc(c.domains, g.isNamed) && c.matters() {
			urgent = urgent || c.urgent
			ordinary = ordinary || loops || !c.looped
		}
	}
	return urgent, ordinary
}
