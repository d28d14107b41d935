package agent

import (
	"log/slog"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestAtCheckpoint: a protected guest runs, although libvirt takes it for paused at each checkpoint.
func TestAtCheckpoint(t *testing.T) {
	a := New(node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, noCluster{}))
	a.newJob(a.told, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1"}}, false)
	for _, c := range []struct {
		i    virt.Info
		want bool
	}{
		{virt.Info{Name: "g1", State: "paused"}, true},
		{virt.Info{Name: "g1", State: "paused", Reason: "by user"}, false},
		{virt.Info{Name: "g1", State: "shut off"}, false},
		{virt.Info{Name: "g2", State: "paused"}, false},
	} {
		if a.atCheckpoint(c.i) != c.want {
			t.Errorf("%s, %s %s: %v", c.i.Name, c.i.State, c.i.Reason, !c.want)
		}
	}
}
