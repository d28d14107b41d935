package localguests

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestNothingIsReportedWithoutEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		guest guest
		phase core.Phase
		noted bool
	}{
		"lost, and the host has not booted": {guest{state: off}, core.Lost, true},
		"lost, and run by a user since":     {guest{state: off, reason: "destroyed"}, core.Lost, false},
		"off, and the host has not booted":  {guest{state: off}, core.Off, true},
		"off, and shut down since the boot": {guest{state: off, reason: "shut down"}, core.Off, false},
		"off, with an incomplete replica":   {guest{state: off, disksChanged: true}, core.Off, true},
		"still starting":                    {guest{state: "paused", reason: "starting up"}, core.Off, true},
		"the last run still has a job":      {guest{state: running, job: true}, core.Off, true},
		"running alone":                     {guest{state: running}, core.Solo, true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.define("web1", c.guest)
				p := w.protect("web1", "h1", c.phase, withAutostart)
				if c.noted {
					w.node.Notes.Alone(p)
				}
				w.pass(3 * roundInterval)
				if len(w.proposed) > 0 {
					w.t.Errorf("got the commands %+v, want none", w.proposed)
				}
			})
		})
	}
}

func TestSlowAnswerAboutAnOldGenerationIsDropped(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hang("IsPaused web1")
		situations["paused by a full disk"].arrange(w, "web1")
		w.pass(roundInterval)

		w.protect("web1", "h2", core.Recovering, func(p *core.Protection) { p.Generation++ })
		w.heal()
		w.pass(0)
		if got := w.count("Resume web1"); got != 0 {
			w.t.Errorf("got %d attempts to resume another host's guest, want none", got)
		}
	})
}

func TestAutostartTakesEffectAtTheNextBoot(t *testing.T) {
	inWorld(t, func(w *world) {
		w.define("web1", guest{state: off})
		w.protect("web1", "h1", core.Off)
		w.pass(roundInterval)

		w.protect("web1", "h1", core.Off, withAutostart)
		w.pass(roundInterval)
		if w.told(core.HostBooted) {
			w.t.Error("got a report of a boot, want none")
		}
	})
}

func TestOnlyNewOffGuestsOfThisHostAreNoted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.protect("known", "h1", core.Off)
		before := w.State()
		w.protect("new", "h1", core.Off)
		w.protect("runs", "h1", core.Solo)
		w.protect("elsewhere", "h2", core.Off)

		w.NoteOffGuests(core.State{}, before) // The daemon has just started.
		w.NoteOffGuests(before, w.State())
		if got := w.node.Notes.List(); len(got) != 1 || got["new"].UUID != "new" {
			w.t.Errorf("got the notes %+v, want only that of new", got)
		}
	})
}

func TestLibvirtIsAskedOnlyWhatMattersInAPhase(t *testing.T) {
	for name, c := range map[string]struct {
		primary, former string
		phase           core.Phase
		booted, stray   bool
		want            []string
	}{
		"protected here":             {primary: "h1", phase: core.Protected, stray: true},
		"alone here":                 {primary: "h1", phase: core.Solo, want: []string{"IsPaused", "Resume"}},
		"lost here":                  {primary: "h1", phase: core.Lost, want: []string{"Inspect"}},
		"lost, with a reported boot": {primary: "h1", phase: core.Lost, booted: true},
		"alone elsewhere":            {primary: "h2", phase: core.Solo, stray: true},
		"lost elsewhere":             {primary: "h2", phase: core.Lost},
		"off elsewhere":              {primary: "h2", phase: core.Off},
		"moved away":                 {primary: "h2", former: "h1", phase: core.Recovering},
		"moved away, and still runs": {
			primary: "h2", former: "h1", phase: core.Recovering, stray: true, want: []string{"Inspect", "IsBlocked"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.define("web1", guest{state: "paused", pauseReason: virt.PausedByDiskError})
				p := w.protect("web1", c.primary, c.phase, func(p *core.Protection) { p.Former, p.Booted = c.former, c.booted })
				_, err := w.observe(w.t.Context(), "web1", p, &protocol.Local{UUID: "web1", Stray: c.stray})
				check.Must(w.t, err)
				if got := w.methods(); !slices.Equal(got, c.want) {
					w.t.Errorf("got the calls %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestAnotherGuestOfThatNameIsNoEvidenceOfABoot(t *testing.T) {
	inWorld(t, func(w *world) {
		w.define("web1", guest{state: off})
		if got, err := w.endedWithHost(w.t.Context(), "web1", "other"); got || err != nil {
			w.t.Errorf("got %v (%v), want false", got, err)
		}
	})
}

// libvirt pauses a guest for a snapshot, and starts it paused for a revert. A duplicate of another host's guest must be
// isolated all the same.
func TestOwnGuestIsNotJudgedWhileASnapshotIsChanged(t *testing.T) {
	for _, c := range []struct {
		primary    string
		busy, want bool
	}{{"h1", true, true}, {"h1", false, false}, {"h2", true, false}} {
		inWorld(t, func(w *world) {
			w.define("web1", guest{state: "paused", busy: c.busy})
			p := w.protect("web1", c.primary, core.Solo)
			if skip, err := w.observe(w.t.Context(), "web1", p, &protocol.Local{UUID: "web1"}); skip != c.want || err != nil {
				w.t.Errorf("%+v: got skip = %t and %v", c, skip, err)
			}
		})
	}
	if new(Reconciler).busy("web1") {
		t.Error("got a busy guest from an agent that changes no snapshots")
	}
}
