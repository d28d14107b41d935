package core

import "testing"

// TestPreviousHostIsTheResyncSource checks that the host which a guest has left is preferred until the guest is
// protected again, even if it reboots.
func TestPreviousHostIsTheResyncSource(t *testing.T) {
	for keepsDisks, want := range map[bool]string{true: "h1", false: ""} {
		c := newTimelineCluster(t, Buffer)
		c.do(Command{Kind: Move}, Command{Kind: FailOver, Planned: true, KeepsDisks: keepsDisks}, Command{Kind: Restored})
		c.do(Command{Kind: Assign, Backup: "h3"})
		rebooted := c.Nodes["h1"]
		rebooted.Boot = "second"
		c.do(Command{Kind: RegisterNode, Node: &rebooted})
		if got := c.guest().Keeper; got != want {
			t.Errorf("KeepsDisks %v: got the resync source %q, want %q", keepsDisks, got, want)
		}
		c.do(Command{Kind: Synced})
		if p := c.guest(); p.Keeper != "" || p.MovedFrom != "" {
			t.Errorf("got Keeper %q and MovedFrom %q for a protected guest, want neither", p.Keeper, p.MovedFrom)
		}
	}
}
