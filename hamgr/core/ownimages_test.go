package core

import (
	"reflect"
	"testing"
)

func TestHostReplacesOnlyItsOwnImages(t *testing.T) {
	shared := []SharedImage{{Target: "vda", Path: "/share/a", Inode: 7}}
	var p Protection
	for _, host := range []ImageHost{{Name: "h2", Shared: shared}, {Name: "h1", Shared: shared}, {Name: "h2"}} {
		if _, _, err := imagesRecorded(nil, &p, Command{ImageHost: &host}); err != nil {
			t.Fatal(err)
		}
	}
	_, _, err := imagesRecorded(nil, &p, Command{})
	if want := []ImageHost{{Name: "h1", Shared: shared}, {Name: "h2"}}; !reflect.DeepEqual(p.ImageHosts, want) || err == nil {
		t.Errorf("got %+v and %v, want %+v, and an error without a host", p.ImageHosts, err, want)
	}
}

func TestOnlyACompleteReplicaContinuesTheImagesOfItsGuest(t *testing.T) {
	for name, c := range map[string]struct {
		complete bool
		runID    string
		want     Continuation
	}{
		"complete":      {true, NewRunID("r"), Continuation{Host: "h1", DisksSince: 5}},
		"stale":         {false, NewRunID("r"), Continuation{}},
		"an older host": {true, "r/14", Continuation{}},
	} {
		p := Protection{Order: Order{Domain: "g1", UUID: "u", Disks: true}, Owner: Owner{Primary: "h1", Phase: Off, Generation: 5}}
		p.Spare = Spare{Node: "h2", Complete: c.complete}
		s := State{
			Nodes:       map[string]Node{"h1": {Name: "h1", RunID: c.runID}, "h2": {Name: "h2", RunID: NewRunID("r")}},
			Protections: map[string]Protection{"g1": p},
		}
		boot, err := s.Proposal(Command{Kind: BootSpare, Domain: "g1", Generation: 5, Backup: "h2", LeavesNewer: true})
		if err == nil {
			_, err = advance(&s, boot, commands[BootSpare].step)
		}
		if got := s.Protections["g1"].Continued; got != c.want || err != nil {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, err, c.want)
		}
	}
}
