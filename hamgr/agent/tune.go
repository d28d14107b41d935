package agent

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
)

// Tune lists the changes that would suit the definition of a guest on this host. With q, it applies or reverts them.
// Errors: virt.ErrNoDomain.
func (a *Agent) Tune(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.Tuning{}, err
	}
	if q != nil && q.CPU && !q.Undo {
		return a.tuneCPU(ctx, name, true)
	}

	how := tuneMode(q)
	t, percent, err := definition.Tune(ctx, a.node.Libvirt, name, how, standby.TryTuned)
	if err != nil {
		return t, err
	}

	t.Node = a.node.Name
	if q == nil {
		offer, _ := a.tuneCPU(ctx, name, false) // Without an answer from every host, there is no offer.
		t.SharedCPU = offer.SharedCPU
	}
	if len(t.Changes) > 0 && how != definition.TuneUndo {
		pause := 0.0
		if s := a.Stats()[name]; s.Epochs >= enoughEpochs {
			pause = s.PauseP50
			// After an error, the estimate for an idle guest has to do, because the changes may already be applied.
			if measured, err := a.measuredSaving(ctx, name, q, s); err == nil {
				percent = measured
			}
		}
		t.Expect(pause, percent)
	}
	if t.Done {
		a.node.Log.Info("tuned the guest's definition, or reverted the tuning", "domain", name, "changes", t.Changes)
	}
	return t, nil
}

func tuneMode(q *apiv1.TuneRequest) definition.TuneMode {
	switch {
	case q == nil:
		return definition.TunePreview
	case q.Undo:
		return definition.TuneUndo
	case q.LegacyVirtio:
		return definition.TuneApplyLegacy
	}
	return definition.TuneApply
}
