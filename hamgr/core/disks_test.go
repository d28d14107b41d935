package core

import (
	"fmt"
	"testing"
)

func TestRollbackOfAProtectedGuestIsRecorded(t *testing.T) {
	p := Protection{Order: Order{Domain: "db", UUID: "u"}}
	p.Primary, p.Generation, p.DisksSince = "h1", 5, 2
	s := State{Protections: map[string]Protection{"db": p}}
	for _, step := range []struct {
		name    string
		command Command
		warning string
		since   uint64
	}{
		{"redefined", Command{Kind: DisksOlder, Cause: "vda is older"}, "vda is older", 2},
		{"started", Command{Kind: DisksOlder, Cause: "vda is older", LeavesNewer: true}, "vda is older", 5},
		{"corrected", Command{Kind: DisksNewest}, "", 5},
	} {
		step.command.Domain, step.command.Generation = "db", 5
		_, _, err := noteDisks(&s, step.command)
		if got := s.Protections["db"]; err != nil || got.OlderDisks != step.warning || got.DisksSince != step.since {
			t.Errorf("%s: got %q since generation %d and the error %v, want %q since %d",
				step.name, got.OlderDisks, got.DisksSince, err, step.warning, step.since)
		}
	}
}

func TestGuestIsFoundUnderItsPresentName(t *testing.T) {
	s := State{
		Protections: map[string]Protection{"web1": {Order: Order{UUID: "a"}}, "web2": {Order: Order{UUID: "b"}}},
		Ended:       map[string]Ended{"web1": {UUID: "c", Generation: 2}, "web3": {UUID: "c", Generation: 5}, "web4": {UUID: "b"}},
	}
	for uuid, want := range map[string]string{"a": "web1", "b": "web2", "c": "web3", "unknown": "web1"} {
		if got := s.PresentName("web1", uuid); got != want {
			t.Errorf("%s: got %s, want %s", uuid, got, want)
		}
	}
}

func TestOnlyTheSameDisksContinueTheLastTimeline(t *testing.T) {
	s := State{GenerationFloor: 99, Ended: map[string]Ended{"other": {UUID: "other", Generation: 99, DisksSince: 99}}}
	for generation := range uint64(50) { // The guest has had many names.
		s.Ended[fmt.Sprint("web", generation)] = Ended{UUID: "u", Generation: generation, DisksSince: generation}
	}
	wantEqual(t, "with the same disks", s.DisksSince("u", true), 49)
	wantEqual(t, "with other disks", s.DisksSince("u", false), 100)
	wantEqual(t, "of a new guest", s.DisksSince("new", true), 100)
}
