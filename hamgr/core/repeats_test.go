package core

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// node.Tell repeats a report whose answer was lost. The guest has been cut off for a minute, and cannot migrate.
func TestRepeatedMoveFailureChangesNothing(t *testing.T) {
	for name, times := range map[string]int{"twice": 2, "control: once": 1} {
		t.Run(name, func(t *testing.T) {
			c := newRescueCluster(t, Order{Mode: ModeRestart}, cable)
			cutOff := cable
			cutOff.Harmed = []string{"g1"}
			c.report(cutOff, HealthFailed, "h1")
			c.migrates(10 * time.Second)
			for range times {
				report := Command{Kind: MoveFailed, NeedsReboot: true, Cause: "it has a device"}
				report.Domain, report.Generation, report.Time = "g1", c.guest().Generation, c.view.Now
				if report, err := c.Proposal(report); err == nil {
					_ = Apply(&c.State, c.Index+1, report) // A repetition may be refused.
				}
			}
			if c.nextForGuest().Kind == FailOver {
				t.Error("got the guest's power cut, want a clean shutdown")
			}
		})
	}
}

// Both attempts pass the leader's checks before the first is applied, as they do if the commit is slow.
func TestRepeatedCommandsChangeNothing(t *testing.T) {
	// These are requests instead of reports, so each one is an event.
	requests := []Kind{
		Change, WantMode, Move, Seed, CopyChosen, StopRequested, RebootRequested, GrowRequested, ConsoleOpened, SnapshotRequested,
		Admit, ManagerAdded, ManagerRemoved,
	}
	forEachStep(t, func(w *walk, _ State, c Command, err error) {
		// Each Reset asks for permission for another one, and a cancellation is a request in the form of a report.
		if err != nil || w.mixed || c.Kind == Reset || strings.HasPrefix(c.Cause, "cancelled") {
			return
		}
		again := w.State
		if !slices.Contains([]Kind{RehearsalPassed, BackupSucceeded, Undrain}, c.Kind) { // These store their time.
			c.Time = c.Time.Add(time.Second)
		}
		_ = Apply(&again, w.Index, c) // A repetition may be refused.
		if slices.Contains(requests, c.Kind) {
			again.Events = w.Events
		}
		if !reflect.DeepEqual(again, w.State) {
			w.Fatalf("a second %s changed the state from\n%+v\nto\n%+v", c.Kind, w.State, again)
		}
	})
}

func TestLateMoveFailureDoesNotCutThePower(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: ModeRestart}, cable)
	cutOff := cable
	cutOff.Harmed = []string{"g1"}
	c.report(cutOff, HealthFailed, "h1")
	for range 2 { // The repetition meets the next move, which may reboot the guest.
		c.migrates(10 * time.Second)
		c.commit("g1", Command{Kind: MoveFailed, NeedsReboot: true, Cause: "it has a device"})
	}
	wantEqual(t, "the moves", c.count("g1", Move), 2)
	wantEqual(t, "the decision", c.nextForGuest().Kind, "")
}

func TestOnlyRepetitionsAreOmittedFromTheEvents(t *testing.T) {
	report := Command{Kind: Trouble, Cause: "a panic"}
	for name, test := range map[string]struct {
		between func(*runningCluster)
		logged  bool
	}{
		"nothing":               {func(*runningCluster) {}, false},
		"an event of a host":    {func(c *runningCluster) { c.drainWith(Node{Name: "h3"}, Harm{}) }, false},
		"a minute":              {func(c *runningCluster) { c.pass(time.Minute) }, true},
		"another cause":         {func(c *runningCluster) { c.commit("g1", Command{Kind: Trouble}) }, true},
		"another kind":          {func(c *runningCluster) { c.commit("g1", Command{Kind: Degraded, Cause: "a panic"}) }, true},
		"the end of the events": {func(c *runningCluster) { c.Events = nil }, true},
	} {
		c := newRunningCluster(t)
		c.commit("g1", report)
		test.between(c)
		before := len(c.Events)
		c.commit("g1", report)
		wantEqual(t, "a second event after "+name, len(c.Events) > before, test.logged)
	}
}

func TestRepeatedMoveFailureInAnOldLogReplaysAsBefore(t *testing.T) {
	failure := applies(Command{Kind: MoveFailed, NeedsReboot: true})
	s := situationAfter(t, applies(Command{Kind: Move, LiveOnly: true}), failure, failure)
	wantEqual(t, "the need for a reboot", s.Protections["g1"].NeedsReboot, "")
}

func TestEachVerificationIsAnEvent(t *testing.T) {
	c := newRunningCluster(t)
	before := len(c.Events)
	for _, ended := range []int64{1, 2, 2} {
		c.commit("g1", Verification{Time: time.Unix(ended, 0)}.Report(c.guest()))
	}
	wantEqual(t, "the events", len(c.Events)-before, 2)
}
