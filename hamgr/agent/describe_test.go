package agent

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A protected guest counts as running, although libvirt shows it as paused during each checkpoint.
func TestAtCheckpoint(t *testing.T) {
	a := newAgent(t)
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
		if got := a.atCheckpoint(c.i); got != c.want {
			t.Errorf("%s, %s %s: got %v, want %v", c.i.Name, c.i.State, c.i.Reason, got, c.want)
		}
	}
}
