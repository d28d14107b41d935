package programs

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestCrashAlone checks that a program without a replica restarts with empty state, and that this is reported.
func TestCrashAlone(t *testing.T) {
	w := newWorld(t, "h1")
	h := w.hosts["h1"]
	h.start(17510)
	w.protect("h1", "")
	h.ask(1)
	h.crash()
	h.start(17511)
	h.ask(1)
	w.until("people are told", func(s core.State) bool {
		return slices.ContainsFunc(s.Events, func(e core.Event) bool {
			return e.Kind == core.Trouble && strings.Contains(e.Cause, "lost its state")
		})
	})
}

// TestRestartOfHamgr checks that the function keeps serving, and keeps its replica, while the daemon restarts.
func TestRestartOfHamgr(t *testing.T) {
	w := newWorld(t, "h1", "h2")
	h := w.hosts["h1"]
	h.start(17520)
	w.hosts["h2"].start(17521)
	w.protect("h1", "h2")
	before := w.await(core.Protected, "h1")
	h.ask(1)
	h.stop()
	h.over.Wait()
	h.ask(2)
	h.begin()
	if err := w.propose(core.Command{Kind: core.Move, Domain: "counter", Generation: before.Generation}); err != nil {
		t.Fatal(err)
	}
	w.await(core.Protected, "h2") // the daemon on h1 manages the function again
	w.hosts["h2"].ask(3)
	for _, e := range w.State().Events {
		if e.Kind == core.FailOver && e.Cause != "it was handed over" || e.Kind == core.GoSolo {
			t.Errorf("a restart of hamgr has disturbed it: %+v", e)
		}
	}
}
