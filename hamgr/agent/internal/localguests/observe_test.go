package localguests

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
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
