package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// busyDisk moves a guest to a host whose disk is busy, for example with a seed or a backup. No probe finds it stalled.
func busyDisk(mode core.Mode, flush time.Duration) Schedule {
	s := timed(mode, Fault{Kind: AskMove})
	s.VMs, s.Planned, s.Rack.Flush = s.VMs[:1], true, flush
	s.VMs[0].Migration = time.Second
	s.Calm += 3 * flush
	return s
}

func TestMoveToABusyDiskKeepsItsOutageLimit(t *testing.T) {
	for _, mode := range modes {
		for _, flush := range slowSteps {
			t.Run(fmt.Sprintf("%s mode, %v", mode, flush), func(t *testing.T) {
				w, s := NewWorld(nil), busyDisk(mode, flush)
				if v, _ := w.Run(s, NoMutant); v != nil || w.ownerOf(w.vms[0]) != "h2" {
					t.Errorf("got %v, want a move without a violation:\n%s", v, story(s, NoMutant))
				}
			})
		}
	}
}

func TestGuestIsNotRebootedOntoABusyDisk(t *testing.T) {
	for flush, want := range map[time.Duration]string{3 * time.Second: "h2", 7 * time.Second: "h1", 25 * time.Second: "h1"} {
		w, s := NewWorld(nil), busyDisk(core.ModeRestart, flush)
		s.VMs[0].Migration, s.Planned, s.Disks = 0, want == "h2", true
		if v, stats := w.Run(s, NoMutant); v != nil || stats.GivenBack > 0 || w.ownerOf(w.vms[0]) != want {
			t.Errorf("got %v with flushes of %v, want the guest on %s:\n%s", v, flush, want, story(s, NoMutant))
		}
	}
}

// Without an earlier flush, the destination cannot tell its slow disk from one that has just stalled.
func TestPausedGuestReturnsWithinItsOutageLimit(t *testing.T) {
	for _, mode := range modes {
		s := busyDisk(mode, 7*time.Second)
		s.Planned, s.Disks = false, true // The move does not end as planned.
		if v, stats := NewWorld(nil).Run(s, NoFlushAhead); v != nil || stats.GivenBack != 1 {
			t.Errorf("got %v, want a return without a violation:\n%s", v, story(s, NoFlushAhead))
		}
	}
}

func TestGuestThatStaysLostBesideItsFormerHostIsFound(t *testing.T) {
	w := NewWorld(nil)
	for seed := range uint64(200) {
		v, _ := w.Run(drawImpaired(seed), ConfirmsWithoutLibvirt)
		if v != nil && v.Check == NoProgress && strings.Contains(v.What, "it is lost") {
			return
		}
	}
	t.Error("got no guest that stays lost")
}
