package core

import (
	"reflect"
	"testing"
)

func TestBatchAgreesWithApply(t *testing.T) {
	var current *walk
	var batch *Batch
	var published, frozen State
	forEachStep(t, func(w *walk, before State, c Command, want error) {
		if w != current {
			current, batch, published, frozen = w, NewBatch(before), before, before.Clone()
		}
		batch.state.Events = before.Events // The walk shortens them.
		event, err := batch.Apply(w.Index, c)
		if Refused(err) != Refused(want) {
			w.Fatalf("%s: got %v, want %v", c.Kind, err, want)
		}
		if last := w.Events[len(w.Events)-1]; last.Index == w.Index && event != last || last.Index != w.Index && event != (Event{}) {
			w.Fatalf("%s: got the event %+v, but the last one is %+v", c.Kind, event, last)
		}

		got := batch.state
		if got.ownsProtections = false; !reflect.DeepEqual(got, w.State) {
			w.Fatalf("%s:\n got %+v\nwant %+v", c.Kind, got, w.State)
		}
		if w.oneIn(8) {
			if !reflect.DeepEqual(published, frozen) {
				w.Fatalf("the batch has changed a state that it had returned")
			}
			published = batch.State()
			frozen = published.Clone()
		}
	})
}

func TestBatchSetsManagers(t *testing.T) {
	b := NewBatch(State{})
	b.SetManagers(7, map[string]string{"h1": "10.0.0.1"})
	if s := b.State(); s.Index != 7 || s.ManagersIndex != 7 || s.Managers["h1"] != "10.0.0.1" {
		t.Errorf("got %+v, want the manager h1 since index 7", s)
	}
}
