package core

import (
	"errors"
	"strings"
	"testing"
)

// TestUnderstood checks that no command is proposed that any host would skip.
func TestUnderstood(t *testing.T) {
	since(t, map[string]int{"Kind=" + string(Trouble): 2, "Options.anti_affinity": 3, "Protection.anti_affinity": 3, "Mode=checkpoint": 2})
	if id := NewRunID("x"); (Node{RunID: id}).Level() != 3 || (Node{RunID: "x"}).Level() != 1 {
		t.Fatalf("the level of %q", id)
	}
	s := State{Nodes: map[string]Node{"h1": {RunID: "a/3"}, "h2": {RunID: "b/2"}, "h3": {RunID: "c"}}, Managers: map[string]string{"h1": "", "h2": "", "h3": ""}}
	none, group := "", "web"
	protect := func(p Protection) Command { return Command{Kind: Protect, Protection: &p} }
	restore := func(p Protection) Command {
		return Command{Kind: RestoreState, RestorePlan: &RestorePlan{Protections: []Protection{{}, p}}}
	}

	for _, c := range []struct {
		what string
		c    Command
		want string
	}{
		{"old", Command{Kind: Change, Options: &Options{OnLoss: OnLossStop}}, ""},
		{"a new kind", Command{Kind: Trouble}, "h3 runs an older hamgr: upgrade it first"},
		{"a new option", Command{Kind: Change, Options: &Options{AntiAffinity: &group}}, "h2 and h3 run an older hamgr: upgrade it first"},
		{"one that is taken back", Command{Kind: Change, Options: &Options{AntiAffinity: &none}}, "h2 and h3 run an older hamgr: upgrade it first"},
		{"of a new protection", protect(Protection{Order: Order{AntiAffinity: group}}), "h2 and h3 run an older hamgr: upgrade it first"},
		{"of a restored one", restore(Protection{Order: Order{AntiAffinity: group}}), "h2 and h3 run an older hamgr: upgrade it first"},
		{"a new mode", protect(Protection{Order: Order{Mode: Checkpoint}}), "h3 runs an older hamgr: upgrade it first"},
		{"one that is left out", protect(Protection{Order: Order{Mode: Buffer}}), ""},
	} {
		err := s.Understood(c.c)
		if got := text(err); got != c.want || err != nil && !errors.Is(err, ErrOlderHost) {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}

	if s.Level() != 1 {
		t.Errorf("got level %d, want 1", s.Level())
	}
	s.Nodes["h2"], s.Nodes["h3"] = Node{RunID: "d/3"}, Node{RunID: "e/4"}
	if err := s.Understood(Command{Kind: Change, Options: &Options{AntiAffinity: &group}}); err != nil || s.Level() != 3 {
		t.Errorf("all are upgraded: level %d, %v", s.Level(), err)
	}

	delete(s.Nodes, "h2")
	if err := s.Understood(Command{Kind: Trouble}); s.Level() != 1 || !errors.Is(err, ErrOlderHost) || !strings.HasPrefix(err.Error(), "h2 has not registered yet") {
		t.Errorf("a manager that nothing is known of: %v", err)
	}
}
