package localguests

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestDisksAreCheckedRegularlyAndAfterEvents(t *testing.T) {
	inWorld(t, func(w *world) {
		wantChecks := func(when string, want int) {
			w.t.Helper()
			if got, foreign := w.count("CheckNewest web1"), w.count("CheckNewest db1"); got != want || foreign > 0 {
				w.t.Errorf("%s: got %d checks, and %d of another host's guest, want %d and none", when, got, foreign, want)
			}
		}
		situations["protected here"].arrange(w, "web1")
		situations["defined here, protected elsewhere"].arrange(w, "db1")
		w.pass(diskCheckInterval)
		wantChecks("in the first interval", 1)
		w.pass(roundInterval)
		wantChecks("after the interval", 2)
		w.emit(virt.EventDiskJobDone, "web1")
		w.pass(roundInterval)
		wantChecks("after an event", 3)
	})
}

func TestOnlyIdleDefinitionsOfThisHostAreRepaired(t *testing.T) {
	inWorld(t, func(w *world) {
		w.define("runs", guest{state: running})
		w.define("restored", guest{state: off, replica: true})
		for _, name := range []string{"undefined", "runs", "restored"} {
			w.protect(name, "h1", core.Lost)
		}
		w.define("unflushed", guest{state: running})
		w.protect("unflushed", "h1", core.Solo, func(p *core.Protection) { p.Unflushed.Host = "h1" })
		w.protect("starts", "h1", core.Recovering)
		w.protect("elsewhere", "h2", core.Lost)
		w.pass(roundInterval)

		for name, want := range map[string]int{
			"undefined": 1, "unflushed": 1, "runs": 0, "restored": 0, "starts": 0, "elsewhere": 0,
		} {
			if got := w.count("CompleteTakeover " + name); got != want {
				w.t.Errorf("%s: got %d repairs, want %d", name, got, want)
			}
		}
		if got := w.count("CheckNewest undefined"); got != 0 {
			w.t.Errorf("got %d checks of an undefined guest, want none", got)
		}
	})
}

// takeover.Complete does nothing for an outdated generation, so the definition may still be outdated.
func TestDisksAreNotCheckedAfterASkippedRepair(t *testing.T) {
	for generation, want := range map[uint64]int{3: 1, 4: 0} {
		inWorld(t, func(w *world) {
			w.hang("CompleteTakeover web1")
			situations["interrupted failover"].arrange(w, "web1")
			w.pass(roundInterval)

			w.protect("web1", "h1", core.Lost, func(p *core.Protection) { p.Generation = generation })
			w.heal()
			w.pass(0)
			if got := w.count("CheckNewest web1"); got != want {
				w.t.Errorf("generation %d: got %d checks, want %d", generation, got, want)
			}
		})
	}
}

func TestDisksOfAGuestThatArrivesAreCheckedInTheNextRound(t *testing.T) {
	inWorld(t, func(w *world) {
		situations["defined here, protected elsewhere"].arrange(w, "web1")
		w.pass(roundInterval)
		situations["protected here"].arrange(w, "web1")
		w.pass(roundInterval)
		w.wantCalls("CheckNewest web1", 1)
	})
}

// A restored guest runs before its definition points to its new disks, which is no reason for an alarm.
func TestDisksAreNotCheckedWhileARestoreEnds(t *testing.T) {
	// The time that the replica has spent in an earlier phase does not count towards the limit.
	for primary, earlier := range map[string]core.Phase{"h2": core.Protected, "h1": core.Recovering} {
		inWorld(t, func(w *world) {
			w.define("web1", guest{state: running, replica: true})
			w.protect("web1", primary, earlier)
			w.pass(restoreGrace)
			w.protect("web1", "h1", core.Solo)
			w.pass(diskCheckInterval)
			w.wantCalls("CheckNewest web1", 0)

			w.define("web1", guest{state: running})
			w.pass(roundInterval)
			w.wantCalls("CheckNewest web1", 1)
		})
	}
}

// If libvirt keeps refusing the new definition, the operator must learn that the next start would use older disks.
func TestDisksAreCheckedIfARestoreDoesNotEnd(t *testing.T) {
	inWorld(t, func(w *world) {
		w.protect("web1", "h1", core.Solo)
		for restore := range 2 { // Each restore gets the full time.
			w.define("web1", guest{state: running, replica: true})
			w.pass(restoreGrace)
			w.wantCalls("CheckNewest web1", restore)
			w.pass(roundInterval)
			w.wantCalls("CheckNewest web1", restore+1)

			w.define("web1", guest{state: running})
			w.pass(roundInterval)
		}
	})
}

func TestDisksAreLeftAloneWhileASnapshotIsChanged(t *testing.T) {
	inWorld(t, func(w *world) {
		w.protect("web1", "h1", core.Off)
		for want, busy := range []bool{true, false} {
			w.define("web1", guest{state: off, busy: busy})
			w.pass(roundInterval)
			w.wantCalls("CompleteTakeover web1", want)
			w.wantCalls("CheckNewest web1", want)
		}
	})
}
