package localguests

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestDefinitionWorkIsNotRepeated(t *testing.T) {
	inWorld(t, func(w *world) {
		situations["protected here"].arrange(w, "web1")
		situations["unprotected elsewhere"].arrange(w, "db1")
		w.fail("Ping db1", errInjected)
		w.pass(removalRetry)
		w.protect("web1", "h1", core.Solo)
		w.pass(removalRetry)

		for call, want := range map[string]int{
			"LabelDefinition web1": 1, "RecordDefinition web1": 2, "CleanUpDefinition web1": 0,
			"RecordDefinition db1": 0, "Ping db1": 2, "ForgetRestoredOptions web1": 1,
		} {
			if got := w.count(call); got != want {
				w.t.Errorf("%s: got %d calls, want %d", call, got, want)
			}
		}
	})
}

func TestDuplicateIsNotRecorded(t *testing.T) {
	inWorld(t, func(w *world) {
		situations["duplicate"].arrange(w, "web1")
		w.pass(roundInterval)
		if w.guest("web1").recorded {
			w.t.Error("got a record that lets hamgr remove the user's definition, want none")
		}
	})
}

func TestDefinitionOfAStoppedGuestIsNotRecorded(t *testing.T) {
	inWorld(t, func(w *world) {
		w.define("web1", guest{state: off}) // Its owner may have edited it since.
		w.protect("web1", "h1", core.Solo)
		w.pass(roundInterval)
		w.wantCalls("RecordDefinition web1", 0)
	})
}

func TestLabelIsSetAgainAfterAFailedChange(t *testing.T) {
	inWorld(t, func(w *world) {
		situations["defined here, protected elsewhere"].arrange(w, "web1")
		w.pass(roundInterval)
		w.fail("LabelDefinition web1", errInjected)
		w.protect("web1", "h1", core.Recovering)
		w.pass(roundInterval)

		w.define("web1", guest{state: off}) // The failed call has removed the label.
		w.heal()
		w.protect("web1", "h2", core.Solo)
		w.pass(roundInterval)
		if !w.guest("web1").labelled {
			w.t.Error("got no label, want one")
		}
	})
}

func TestDomainThatDisappearsNeedsNoLabel(t *testing.T) {
	inWorld(t, func(w *world) {
		w.fail("LabelDefinition web1", virt.ErrNoDomain)
		situations["defined here, protected elsewhere"].arrange(w, "web1")
		w.pass(roundInterval)
		w.wantLogged("retrying", false)
	})
}
