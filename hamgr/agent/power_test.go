package agent

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

// recordingCluster has a fixed state, and accepts every command.
type recordingCluster struct {
	noCluster
	state    core.State
	proposed []core.Command
}

func (c *recordingCluster) State() core.State { return c.state }

func (c *recordingCluster) Propose(_ context.Context, cmd core.Command) error {
	c.proposed = append(c.proposed, cmd)
	return nil
}

// TestPowerChecksFirst uses a cluster with an older node, in which the agent acts on the guest directly.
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
			cluster := &recordingCluster{state: core.State{
				Nodes:       map[string]core.Node{"h2": {RunID: "x/6"}},
				Protections: map[string]core.Protection{"g1": {Owner: core.Owner{Primary: c.primary}}},
			}}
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
			info, err := h.Inspect(ctx, "g1")
			b.must(err)
			if info.Running() != refused || (len(cluster.proposed) == 0) != refused {
				t.Errorf("the guest is %s after the commands %+v", info.State, cluster.proposed)
			}
			for _, cmd := range cluster.proposed {
				b.must(cluster.state.Understood(cmd))
			}
		})
	}
}
