package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

func TestPowerChecksFirst(t *testing.T) {
	for name, c := range map[string]struct {
		primary, onReboot string
		reboot            bool
		refusal           string
	}{
		"stop":            {"h1", "restart", false, ""},
		"not the primary": {"h2", "restart", false, "no longer on h1"},
		"would stop":      {"h1", "destroy", true, "on_reboot setting is destroy"},
		"would be kept":   {"h1", "preserve", true, "on_reboot setting is preserve"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			h, ctx := b.a.node.Libvirt, t.Context()
			cluster := &clustertest.Stub{Current: core.State{
				Protections: map[string]core.Protection{"g1": {Owner: core.Owner{Primary: c.primary}}},
			}}
			cluster.OnPropose = func(cmd core.Command) { // The guest's job carries out the request at once.
				p := cluster.Current.Protections["g1"]
				p.Power = *cmd.Power
				p.Power.Done = true
				cluster.Current.Protections["g1"] = p
			}
			b.a.node.Cluster = cluster
			close(b.a.ready)
			b.must(h.Define(ctx, `<domain type="test"><name>g1</name><memory>65536</memory>
<os><type arch="x86_64">hvm</type></os><on_reboot>`+c.onReboot+`</on_reboot></domain>`))
			b.must(definition.StartDefined(ctx, h, "g1", ""))

			err := b.a.Power(ctx, "g1", c.reboot, "root", apiv1.PowerRequest{Force: true})
			refused := c.refusal != ""
			if (err != nil) != refused || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("got %v, want %q", err, c.refusal)
			}
			if requested := len(cluster.Proposed()) == 1 && cluster.Proposed()[0].Power.Force; requested == refused {
				t.Errorf("got the commands %+v, want a request: %t", cluster.Proposed(), !refused)
			}
		})
	}
}
