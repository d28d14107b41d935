package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// The destination of a move loses its management network just as it resumes the guest. The guest serves clients there
// until somebody resets that host. The test also looks for undone output itself, in case the checks excuse it.
func TestReturnToTheSourceUndoesNoOutput(t *testing.T) {
	move := Schedule{
		Hosts: 3, Managers: 3, Planned: true, Latency: time.Millisecond, Calm: timedWarmUp + 5*time.Second,
		VMs:    []VM{{Pinned: 1, Auto: true, Mode: core.Buffer, Epoch: 100 * time.Millisecond}},
		Faults: []Fault{{Kind: AskMove, At: timedWarmUp}},
	}
	var resumed time.Duration
	NewWorld(func(at time.Duration, _, what string) {
		if strings.HasPrefix(what, "restores g1") {
			resumed = at
		}
	}).Run(move, NoMutant)

	cut := Fault{Kind: CutOff, At: resumed - time.Microsecond, For: 4 * time.Second, Target: 1}
	reset := Fault{Kind: PowerOff, At: resumed + 3*time.Second, For: time.Second, Target: 1}
	for name, faults := range map[string][]Fault{"it is reset": {cut, reset}, "control: its network returns": {cut}} {
		t.Run(name, func(t *testing.T) {
			w, s := NewWorld(nil), move
			s.Faults = slices.Concat(move.Faults, faults)
			if violation, stats := w.Run(s, NoMutant); violation != nil {
				t.Fatal(violation)
			} else if stats.Rollbacks == 0 {
				return
			}
			for i, b := range w.vms[0].branches {
				if b.seen > b.fork && w.vms[0].limit(i) == 0 {
					t.Errorf("got %d observed steps undone, and no violation\n%s", b.seen-b.fork, story(s, NoMutant))
				}
			}
		})
	}
}
