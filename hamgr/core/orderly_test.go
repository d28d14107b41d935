package core

import "testing"

func (c *timelineCluster) reboot(host string) {
	n := c.Nodes[host]
	n.Boot, n.RunID = n.Boot+"'", "'"+n.RunID
	c.do(Command{Kind: RegisterNode, Node: &n})
}

// downgrade makes a host one of the previous release.
func (c *timelineCluster) downgrade(host string) {
	n := c.Nodes[host]
	n.RunID = host + "/6"
	c.do(Command{Kind: RegisterNode, Node: &n})
}

func TestBackupHostIsRememberedAcrossAnOrderlyReboot(t *testing.T) {
	c, up := newTimelineCluster(t, Buffer), timelineView("", 0)
	c.do(Command{Kind: Drain, Node: &Node{Name: "h2", Leaving: true}})
	c.expect(up, GoSolo)
	c.expect(up, Assign)
	c.reboot("h2")
	c.expect(up, GoSolo)
	c.expect(up, Assign)
	if got := c.guest().Backup; got != "h2" {
		t.Errorf("got the backup host %s, want h2, which lacks only the changed blocks", got)
	}
}

func TestBackupHostIsForgottenAfterACrash(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	c.expect(timelineView("h2", 0), GoSolo)
	c.reboot("h2")
	if got := c.guest().Keeper; got != "" {
		t.Errorf("got the resync source %s, want none", got)
	}
}

// TestOlderHostsUnderstandPlannedWork checks that drains use no new command or field during an upgrade.
func TestOlderHostsUnderstandPlannedWork(t *testing.T) {
	for _, drained := range []Node{{Name: "h1"}, {Name: "h2"}, {Name: "h2", Leaving: true}} {
		c := newTimelineCluster(t, Buffer)
		c.downgrade("h3")
		c.do(Command{Kind: Drain, Node: &drained})
		all := Decide(c.State, timelineView("", 0))
		if len(all) != 1 || c.Understood(all[0]) != nil {
			t.Errorf("drain of %+v: got %+v, want one command that h3 understands", drained, all)
		}
	}
}
