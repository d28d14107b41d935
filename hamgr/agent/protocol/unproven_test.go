package protocol

import (
	"errors"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// A guest is reported as protected once, after the first commit that is not marked as unproven.
func TestSyncedWaitsForTrialLoad(t *testing.T) {
	for provenFrom, want := range map[uint64][]uint64{1: {1}, 4: {4}, 99: nil} {
		h := &provingHost{oneHost: &oneHost{T: t, order: &core.Protection{}}, provenFrom: provenFrom}
		p := Primary{Cluster: h, Stream: h}
		if err := p.checkpoints(*h.order); !errors.Is(err, errHungUp) {
			t.Fatalf("got %v, want %v", err, errHungUp)
		}
		if !slices.Equal(h.syncedAfter, want) {
			t.Errorf("proven from epoch %d: got reports after epochs %v, want %v", provenFrom, h.syncedAfter, want)
		}
	}
}

// provingHost has a backup host that marks its first commits as unproven, and disconnects after six epochs.
type provingHost struct {
	*oneHost
	provenFrom, committed uint64
	syncedAfter           []uint64
}

func (h *provingHost) Run() error {
	if h.committed == 6 {
		return errHungUp
	}
	return nil
}

func (h *provingHost) Commit(e *Epoch) error {
	if e.Number != h.committed+1 {
		h.Errorf("got epoch %d, want %d", e.Number, h.committed+1)
	}
	h.committed, e.Answer.Unproven = e.Number, e.Number < h.provenFrom
	return nil
}

func (h *provingHost) Tell(c core.Command) Answer {
	if c.Kind == core.Synced {
		h.syncedAfter = append(h.syncedAfter, h.committed)
	}
	return h
}
