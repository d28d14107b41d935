package agent

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

func TestTuneMode(t *testing.T) {
	for want, q := range map[definition.TuneMode]*apiv1.TuneRequest{
		definition.TunePreview:     nil,
		definition.TuneApply:       {},
		definition.TuneUndo:        {Undo: true},
		definition.TuneApplyLegacy: {LegacyVirtio: true},
	} {
		if got := tuneMode(q); got != want {
			t.Errorf("got the mode %d for %+v, want %d", got, q, want)
		}
	}
}

func TestExpectedSavingPrefersMeasurements(t *testing.T) {
	b := newBench(t)
	close(b.a.ready)
	b.define(`<memballoon model="virtio"/>`)
	for _, c := range []struct {
		guest   string
		epochs  uint64
		pause   float64
		percent int
	}{{"web1", enoughEpochs - 1, 0, 77}, {"web1", enoughEpochs, 100, 14}, {"gone", enoughEpochs, 100, 77}} {
		s := apiv1.Stats{Epochs: c.epochs, PauseP50: 100}
		s.Steps.Saving = &apiv1.StepStats{P50: 19}
		pause, percent := b.a.expectedSaving(t.Context(), c.guest, nil, s, 77)
		if pause != c.pause || percent != c.percent {
			t.Errorf("got %v ms and %d%%, want %+v", pause, percent, c)
		}
	}
	if got, err := b.a.Tune(t.Context(), "web1", nil); err != nil || got.Saves == 0 {
		t.Errorf("got %+v (%v) from a preview, want a saving", got, err)
	}
}
