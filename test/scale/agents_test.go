package scale

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// settleReplica is the simulated duration of an initial sync.
const settleReplica = 300 * time.Millisecond

// protect takes the next step that the agents would take for a protected guest.
func (w *world) protect(g *guest) error {
	s := w.managers.State()
	p, ok := s.Protections[g.name]
	if !ok {
		w.closeStandby(g)
		if g.protected && g.router != nil && !w.hosts[g.at].dead.Load() {
			return w.managers.apply(core.Command{Kind: core.Protect, Domain: g.name, Protection: &core.Protection{
				Order: core.Order{Domain: g.name, UUID: g.uuid, Mode: core.Buffer},
				Owner: core.Owner{Primary: w.hosts[g.at].name}}})
		}
		return nil
	}
	w.closeStandby(g, p.Primary, p.Backup)
	tell := func(k core.Kind) error {
		return w.managers.apply(core.Command{Kind: k, Domain: g.name, Generation: p.Generation})
	}
	primary := w.named(p.Primary)
	if primary.dead.Load() {
		return nil
	}
	switch p.Phase {
	case core.Lost:
		return w.managers.apply(core.Command{Kind: core.Unprotect, Domain: g.name})
	case core.Recovering:
		if err := w.restore(g, primary, p); err != nil {
			return err
		}
		return tell(core.Restored)
	}
	if g.router == nil { // The guest was shut down.
		return tell(core.Unprotect)
	}
	if p.Phase != core.Syncing || w.named(p.Backup).dead.Load() {
		return nil
	}
	if g.taps[p.Backup] == nil {
		return w.open(g, p.Backup)
	}
	if time.Since(p.Since) < settleReplica {
		return nil
	}
	return tell(core.Synced)
}
