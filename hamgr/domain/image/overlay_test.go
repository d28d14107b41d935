package image

import (
	"testing"
)

func TestMergeAdvancesOnlyWhenItCopiesMore(t *testing.T) {
	advances := 0
	progress := onAdvance(func() { advances++ })
	for i, step := range []struct {
		done uint64
		want int
	}{{0, 0}, {5, 1}, {5, 1}, {6, 2}} {
		progress(step.done, uint64(100+i)) // The total grows while the guest writes.
		if advances != step.want {
			t.Errorf("step %d: got %d advances, want %d", i, advances, step.want)
		}
	}
}

func TestUnknownGuestHasNothingToMerge(t *testing.T) {
	h := moveHost(t)
	if merged, err := MergeOverlays(t.Context(), h, "none", "u", func() {}); merged != nil || err != nil {
		t.Errorf("got %q and %v, want nothing", merged, err)
	}
	wantError(t, runOrGiveUp(t.Context(), h, "none", mergeJob("vda")), "none")
}
