package primary

import (
	"os"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestFailedRestoreSaysNothingAboutALaterFailover(t *testing.T) {
	p := guestIn(core.Buffer, core.Recovering)
	p.Generation, p.Disks, p.Former = 9, true, "h2"
	m := &machine{node: &node.Node{}}
	m.node.Name, m.node.Cluster = "h1", &fakeCluster{}
	if m.NeverResumed(p) || !m.Confirmed(p) {
		t.Error("got a new process that rules out that the guest has run")
	}
	for generation, want := range map[uint64]bool{8: true, 2: false} {
		m.node.FailedRestores.Store("g1", protocol.Replica{Domain: "g1", Generation: generation})
		if got := m.NeverResumed(p); got != want {
			t.Errorf("got %t after a failed restore of generation %d, want %t", got, generation, want)
		}
	}
}

// A host that claims the newest disks completes the failover, which ends the copy on the former host.
func TestUnreadableDisksOfAConfirmedFailoverCountAsMissing(t *testing.T) {
	p := guestIn(core.Buffer, core.Recovering)
	p.UUID, p.Disks = "fa634761-98f6-40c2-bc7a-8ceeb54e746e", true
	m := newJob(t, &fakeCluster{}, p).machine
	m.node.DiskDir = t.TempDir() + "/loop"
	check.Must(t, os.Symlink("loop", m.node.DiskDir))
	for former, want := range map[string]bool{"h2": false, "": true} {
		p.Former = former
		if got := m.Ran(p); got != want {
			t.Errorf("got ran = %t with confirmed = %t, want %t", got, m.Confirmed(p), want)
		}
	}
}
