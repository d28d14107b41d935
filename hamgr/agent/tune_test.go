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
