package core

import "testing"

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
