package primary

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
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
