package localguests

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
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
			"RecordDefinition db1": 0, "Ping db1": 2,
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
