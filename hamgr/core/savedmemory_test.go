package core

import (
	"strings"
	"testing"
	"time"
)

func TestSavedMemoryNeedsNoStaleReplica(t *testing.T) {
	const notResumed = "it failed to start on h1: " + NotResumed
	for name, c := range map[string]struct {
		reason, dead string
		offered      bool
	}{
		"saved memory":     {notResumed, "", false},
		"its host is dead": {notResumed, "h1", true},
		"another cause":    {"it failed to start on h1: I/O error", "", true},
	} {
		p := Protection{Order: Order{Domain: "g", Mode: Buffer}, Owner: Owner{Primary: "h1", Phase: Lost}}
		p.Reason, p.Spare = c.reason, Spare{Node: "h2"}
		s := State{Nodes: map[string]Node{"h1": {Name: "h1"}, "h2": {Name: "h2"}}, Protections: map[string]Protection{"g": p}}
		v := View{
			Alive:       []string{"h2"},
			Dead:        func(host string) (bool, string) { return host == c.dead, "" },
			HostSilence: func(string) time.Duration { return 0 },
		}
		if e, err := Explain(s, v, "g"); err != nil || strings.Contains(e.Next, "--lose-newer-writes") != c.offered {
			t.Errorf("%s: got %q (%v), want the stale replica offered = %t", name, e.Next, err, c.offered)
		}
	}
}
