package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestDefinitionOf: the definition of a guest goes where the guest has left, and stays where it may be needed.
func TestDefinitionOf(t *testing.T) {
	protected := func(phase core.Phase, primary, backup, former string) core.State {
		p := core.Protection{Order: core.Order{UUID: "u1"}}
		p.Phase, p.Primary, p.Backup, p.Former = phase, primary, backup, former
		return core.State{
			Protections: map[string]core.Protection{"g1": p},
			Ended:       map[string]core.Ended{"g1": {UUID: "u1", Primary: "h2"}},
		}
	}
	ended := func(all ...core.Ended) core.State {
		other := core.Protection{Order: core.Order{UUID: "u2"}, Owner: core.Owner{Primary: "h1"}}
		s := core.State{Protections: map[string]core.Protection{"g1": other}, Ended: map[string]core.Ended{}}
		for i, e := range all {
			s.Ended[string(rune('a'+i))] = e
		}
		return s
	}
	for _, c := range []struct {
		what  string
		s     core.State
		made  bool
		want  Definition
		owner string
	}{
		{"unknown", core.State{}, true, LeaveIt, ""},
		{"it runs here", protected(core.Protected, "h1", "", ""), true, NoteIt, "h1"},
		{"it is restored here", protected(core.Recovering, "h1", "", ""), true, LeaveIt, "h1"},
		{"two others have it", protected(core.Protected, "h2", "h3", ""), true, RemoveIt, "h2"},
		{"but its user has defined it here", protected(core.Protected, "h2", "h3", ""), false, LeaveIt, "h2"},
		{"its backup", protected(core.Protected, "h2", "h1", ""), true, LeaveIt, "h2"},
		{"its former host", protected(core.Protected, "h2", "h3", "h1"), true, LeaveIt, "h2"},
		{"one other has it", protected(core.Solo, "h2", "", ""), true, LeaveIt, "h2"},
		{"it has stayed here", ended(core.Ended{UUID: "u1", Primary: "h1"}), true, ItsUsers, "h1"},
		{"it has stayed elsewhere", ended(core.Ended{UUID: "u1", Primary: "h2"}), false, AskOwner, "h2"},
		{"it was shut down elsewhere", ended(core.Ended{UUID: "u1", Primary: "h2", Gone: true}), false, AskOwner, "h2"},
		{"it was lost", ended(core.Ended{UUID: "u1", Primary: "h2", Lost: true, Gone: true}), true, LeaveIt, "h2"},
		{"another copy runs here", ended(core.Ended{UUID: "u1", Primary: "h2", Copies: []string{"h1"}}), true, LeaveIt, "h2"},
		{
			"protected again under another name",
			ended(core.Ended{UUID: "u1", Primary: "h2", Generation: 3}, core.Ended{UUID: "u1", Primary: "h1", Generation: 5}),
			true, ItsUsers, "h1",
		},
		{"another guest had its name", ended(core.Ended{UUID: "u2", Primary: "h2"}), true, LeaveIt, ""},
	} {
		if do, owner := DefinitionOf("h1", "u1", c.made, c.s); do != c.want || owner != c.owner {
			t.Errorf("%s: %v of %q, want %v of %q", c.what, do, owner, c.want, c.owner)
		}
	}
}

func TestDefinitionIsRecordedOnlyWhileItsGuestRuns(t *testing.T) {
	for phase, want := range map[core.Phase]Definition{
		core.Solo: NoteIt, core.Syncing: NoteIt, core.Protected: NoteIt, core.Lost: LeaveIt, core.Off: LeaveIt,
	} {
		p := core.Protection{Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h1", Phase: phase}}
		s := core.State{Protections: map[string]core.Protection{"g1": p}}
		if got, _ := DefinitionOf("h1", "u", true, s); got != want {
			t.Errorf("%s: got the action %d, want %d", phase, got, want)
		}
	}
}

func TestDivergedDefinitionStaysAfterTheProtection(t *testing.T) {
	s := core.State{Ended: map[string]core.Ended{"g1": {UUID: "u", Primary: "h2", Diverged: []string{"h1"}}}}
	if got, _ := DefinitionOf("h1", "u", true, s); got != LeaveIt {
		t.Errorf("got the action %d, want %d", got, LeaveIt)
	}
}
