package agent

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// offCopiesAtOnce leaves half of node.Node.Copies to the guests that run, however many moves operators have requested.
const offCopiesAtOnce = 2

// offCopies holds the attempts to copy or move this host's guests while they are off; see core.Transfer.
type offCopies struct {
	// send is primary.CopyOff, unless a test replaces it.
	send func(ctx context.Context, n *node.Node, p core.Protection, progress func(done, total uint64))

	begun    map[string]uint64 // the generation of each guest's latest attempt; only startOffCopies uses it
	progress sync.Map          // the *apiv1.SeedProgress of each attempt that is running, by guest
}

func (a *Agent) copyOffGuests(ctx context.Context) {
	a.node.Follow(ctx, nil, func(s core.State) time.Duration {
		a.startOffCopies(ctx, s)
		return time.Second
	})
}

// startOffCopies starts each attempt once, as soon as nothing else on this host uses the guest's disks.
func (a *Agent) startOffCopies(ctx context.Context, s core.State) {
	begun := map[string]uint64{}
	for name, p := range a.node.View(s).Own.Protections {
		if p.Primary != a.node.Name || !p.Transfer.Active() {
			continue
		}
		_, running := a.off.progress.Load(name)
		switch {
		case a.off.begun[name] == p.Generation:
		case running || a.off.count() >= offCopiesAtOnce || a.hasJob(name) || a.replicas.Has(name) || a.isMoving(name):
			continue
		default:
			a.startOffCopy(ctx, p)
		}
		begun[name] = p.Generation
	}
	a.off.begun = begun
}

func (a *Agent) startOffCopy(ctx context.Context, p core.Protection) {
	a.off.progress.Store(p.Domain, &apiv1.SeedProgress{})
	a.work.Go(func() {
		defer a.off.progress.Delete(p.Domain)
		a.off.send(ctx, a.node, p, func(done, total uint64) {
			a.off.progress.Store(p.Domain, &apiv1.SeedProgress{Percent: int(99 * done / max(total, 1))})
		})
	})
}

func (o *offCopies) count() (running int) {
	for range o.progress.Range {
		running++
	}
	return running
}

// addProgress adds the running attempts to the statistics of this host's guests.
func (o *offCopies) addProgress(stats map[string]apiv1.Stats) {
	for name, progress := range o.progress.Range {
		s := stats[name.(string)]
		s.Seed = progress.(*apiv1.SeedProgress)
		stats[name.(string)] = s
	}
}
