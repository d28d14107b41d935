package sim

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestGuestRunsAlthoughAStepHangs(t *testing.T) {
	w, sum := NewWorld(nil), Stats{Faults: map[FaultKind]int64{}}
	for seed, c := range hangCases {
		name := fmt.Sprintf("%s in %s mode, never %s", c.faults[0].Kind, c.mode, c.Step)
		violation, stats := w.Run(c.schedule(uint64(seed)), NoMutant)
		if violation != nil || stats.Hangs != 1 {
			t.Errorf("%s: got %d hangs and the violation %v, want one harmless hang", name, stats.Hangs, violation)
		}
		sum.add(stats)
	}
	for _, kind := range []core.Kind{core.GiveBack, core.RunsUnflushed, core.ShutDown, core.Start, core.Released} {
		if sum.Commands[kind] == 0 {
			t.Errorf("got no command %s, want at least one", kind)
		}
	}
}
