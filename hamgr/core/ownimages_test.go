package core

import (
	"errors"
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

func TestImagesAreLookedUpByHost(t *testing.T) {
	c := newOffCluster(t)
	for _, host := range []string{"h1", "h2"} {
		c.commit("g1", Command{Kind: ImagesRecorded, ImageHost: &ImageHost{Name: host}})
	}
	wantEqual(t, "the invariants", c.CheckInvariants(), nil)
	for host, want := range map[string]string{"h1": "h1", "h2": "h2", "h3": ""} {
		if got, found := c.guest().ImageHost(host); got.Name != want || found != (want != "") {
			t.Errorf("%s: got %+v and %t, want %q", host, got, found, want)
		}
	}
	if _, _, err := imagesRecorded(nil, &Protection{}, Command{ImageHost: &ImageHost{}}); !errors.Is(err, ErrBadCommand) {
		t.Errorf("got %v for a host without a name, want %v", err, ErrBadCommand)
	}
}

func TestWhenABootedReplicaIsComplete(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Protection)
		want   bool
	}{
		"it is off":           {func(p *Protection) { p.Phase, p.Spare.Complete = Off, true }, true},
		"it is lost":          {func(p *Protection) { p.Phase, p.Spare.Complete = Lost, true }, false},
		"it is being started": {func(p *Protection) { p.Phase, p.Starting, p.Spare.CompleteAt = Recovering, true, 5 }, true},
	} {
		p := Protection{Owner: Owner{Generation: 5}}
		c.change(&p)
		s := State{Protections: map[string]Protection{"g1": p}}
		wantEqual(t, name, s.bootsCompleteReplica(Command{Domain: "g1", LeavesNewer: true}), c.want)
		wantEqual(t, name+", on the same timeline", s.bootsCompleteReplica(Command{Domain: "g1"}), false)
	}
}
