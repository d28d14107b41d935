package node

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestChanges: what is not known of an earlier process counts as "it may run elsewhere", and a state that has not
// arrived yet ends nothing.
func TestChanges(t *testing.T) {
	dir := t.TempDir()
	p := core.Protection{
		Order: core.Order{Domain: "g1", UUID: "u", Autostart: true}, Owner: core.Owner{Primary: "h1", Phase: core.Solo},
	}
	s := core.State{Index: 5, Protections: map[string]core.Protection{"g1": p}}
	follow := func(c *Changes, s core.State, copied bool) {
		t.Helper()
		if err := c.Follow("h1", s); err != nil {
			t.Fatal(err)
		}
		all, err := ReadChanges(dir)
		want := (protocol.Change{UUID: "u", Autostart: true, Copied: copied})
		if err != nil || len(all) != 1 || all["g1"] != want {
			t.Errorf("%+v, %v; want %+v", all, err, want)
		}
	}
	follow(openChanges(dir), s, true) // an older hamgr has protected it
	if err := ForgetChange(dir, "g1"); err != nil {
		t.Fatal(err)
	}
	c := openChanges(dir)
	follow(c, s, false)
	follow(c, core.State{}, false)
	if err := c.Copied(p); err != nil {
		t.Fatal(err)
	}
	follow(c, s, true)
	follow(openChanges(dir), s, true)
	if err := os.WriteFile(changesFile(dir), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	follow(openChanges(dir), s, true)
}

func TestRecordedGuestDoesNotWaitForAStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var recorded, other core.Protection
		recorded.Domain, other.Domain = "g1", "g2"
		dir := t.TempDir()
		first := openChanges(dir)
		if err := first.Copied(recorded); err != nil {
			t.Fatal(err)
		}
		for _, c := range []*Changes{first, openChanges(dir)} {
			_ = c.writes.Do(func() error { <-t.Context().Done(); return nil })
			if known, unknown := c.Copied(recorded), c.Copied(other); known != nil || unknown == nil {
				t.Errorf("got the errors %v and %v, want only the second", known, unknown)
			}
		}
	})
}
