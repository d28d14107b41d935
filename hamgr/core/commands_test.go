package core

import (
	"errors"
	"maps"
	"testing"
)

// TestNewCommand adds a kind of command by one row and one function. Its level, its compare-and-set, its event and the
// withholding of leases follow from that row.
func TestNewCommand(t *testing.T) {
	pin := Kind("pinned")
	var s State
	for _, name := range []string{"h1", "h2"} {
		_ = Apply(&s, s.Index+1, Command{Kind: RegisterNode, Node: &Node{Name: name, ID: name, Addr: name, RunID: NewRunID(name)}})
	}
	_ = Apply(&s, s.Index+1, Command{Kind: Protect, Protection: &Protection{Order: Order{Domain: "g1", UUID: "u1"}, Owner: Owner{Primary: "h1"}}})
	c := Command{Kind: pin, Domain: "g1", Generation: 1, Backup: "h2"}
	if err := Apply(&s, s.Index+1, c); !errors.Is(err, ErrUnknownKind) {
		t.Fatalf("without its row: %v", err)
	}

	since(t, maps.Clone(Since))
	t.Cleanup(func() { delete(commands, pin) })
	commands[pin] = traits{since: Level() + 1, newOwner: true, apply: ofGuest(func(_ *State, p *Protection, c Command) (Event, bool, error) {
		p.Pinned = c.Backup
		return Event{Target: c.Backup}, true, nil
	})}
	registerLevels()

	if err := s.Understood(c); !errors.Is(err, ErrOlderHost) {
		t.Errorf("hosts of the level before understand it: %v", err)
	}
	if err := Apply(&s, s.Index+1, c); err != nil || s.Protections["g1"].Pinned != "h2" {
		t.Fatalf("got %+v, %v, want g1 pinned to h2", s.Protections["g1"], err)
	}
	if e := s.Events[len(s.Events)-1]; e.Kind != pin || e.Domain != "g1" || !pin.NewOwner() || s.OwnersIndex != s.Index {
		t.Errorf("event %+v; the owners last changed at %d of %d", e, s.OwnersIndex, s.Index)
	}
	c.Generation++
	if err := Apply(&s, s.Index+1, c); !errors.Is(err, ErrStaleGeneration) {
		t.Errorf("for another generation: %v", err)
	}
}
