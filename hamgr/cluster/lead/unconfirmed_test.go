package lead

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

// commit takes the steps of Cluster.Propose. A refused command changes nothing.
func (r *rig) commit(c core.Command) {
	c.Time = r.now
	if c, err := r.state.Proposal(c); err == nil && r.CheckFailover(r, c, r.now) == nil {
		_ = core.Apply(&r.state, r.state.Index+1, c)
	}
}

// The power returns to a rack. h2 has the guest's intact disks, finds that it no longer runs, and asks for a failover
// (protocol.AfterSession). libvirt does not come up on h3, so its daemon sends heartbeats but never registers.
func TestGuestDoesNotWaitForADaemonThatNeverRegisters(t *testing.T) {
	for name, c := range map[string]struct {
		runID string
		later detector.State
	}{
		"it keeps sending heartbeats":   {core.NewRunID("first"), detector.Alive},
		"control: it is powered off":    {core.NewRunID("first"), detector.Silent},
		"control: the previous release": {"first/9", detector.Alive},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.ReplaceAfter = time.Hour
			for name, n := range r.state.Nodes {
				n.RunID = c.runID
				r.state.Nodes[name] = n
			}
			r.commit(core.Command{Kind: core.Protect, Domain: "g1", Protection: &core.Protection{
				Order: core.Order{Domain: "g1", UUID: "u", Mode: core.Buffer, Disks: true},
				Owner: core.Owner{Primary: "h2", Backup: "h3"},
			}})
			r.commit(core.Command{Kind: core.Synced, Domain: "g1", Generation: 1})

			r.hears("h3", detector.Alive, 2)
			for range 3600 {
				r.does(time.Second)
				r.commit(core.Command{Kind: core.FailOver, Domain: "g1", Generation: 1, CannotEmit: true})
				r.hears("h3", c.later, 2)
				for _, next := range core.Decide(r.state, r.View(r, r.now)) {
					r.commit(next)
				}
			}
			if p := r.state.Protections["g1"]; p.Primary != "h2" {
				t.Errorf("got g1 %s on %s after an hour, want it on h2, which can boot it", p.Phase, p.Primary)
			}
		})
	}
}
