package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestNotes: the newest of each guest outlives the agent, until its protection has ended.
func TestNotes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run") // made when it is needed
	n := OpenNotes(dir, quiet())
	o := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 3}}
	for _, p := range []core.Protection{{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Generation: 2}}, o, {Order: core.Order{Domain: "g2", UUID: "v"}, Owner: core.Owner{Primary: "h1", Generation: 1}}} {
		must(t, n.Primary(p))
	}
	n = OpenNotes(dir, quiet())
	if got := n.List(); len(got) != 2 || got["g1"] != (core.Note{UUID: "u", Generation: 3, Primary: "h1", Backup: "h2"}) {
		t.Fatalf("%+v", got)
	}
	n.Forget(core.State{Protections: map[string]core.Protection{"g1": o}, Ended: map[string]core.Ended{"g1": {}, "g2": {}}})
	n.Forget(core.State{}) // of a cluster that has lost its state
	if got := OpenNotes(dir, quiet()).List(); len(got) != 1 || got["g1"].Generation != 3 {
		t.Fatalf("%+v", got)
	}
	n.Alone(o)
	o.Generation = 2 // a job that is late
	must(t, n.Primary(o))
	if got := OpenNotes(dir, quiet()).List()["g1"]; got.Backup != "" || got.Generation != 3 || Noted(dir, quiet()) != 3 {
		t.Fatalf("%+v", got)
	}
}

// TestNotesThatFail: what cannot be noted is not claimed, before or after a restart.
func TestNotesThatFail(t *testing.T) {
	dir := t.TempDir()
	n := OpenNotes(dir, quiet())
	o := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 3}}
	must(t, n.Primary(o))
	if err := errors.Join(os.Remove(n.path), os.Mkdir(n.path, 0o755)); err != nil { // in the way
		t.Fatal(err)
	}
	o.Generation = 4
	if n.Primary(o) == nil || n.List()["g1"].Generation != 3 {
		t.Fatalf("%+v", n.List())
	}
	n.Alone(o)
	if got := OpenNotes(dir, quiet()).List(); len(n.List()) != 0 || len(got) != 0 {
		t.Fatalf("%+v, %+v", n.List(), got)
	}
	must(t, os.WriteFile(n.path, []byte(`{"g1":`), 0o600))
	if got := OpenNotes(dir, quiet()).List(); len(got) != 0 {
		t.Fatalf("%+v", got)
	}
}
