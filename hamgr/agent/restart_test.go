package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// applyingCluster applies each command to an agent's state, or never answers.
type applyingCluster struct {
	noCluster
	agent    *Agent
	noQuorum bool
}

func (c applyingCluster) Propose(ctx context.Context, cmd core.Command) error {
	if c.noQuorum {
		<-ctx.Done()
		return ctx.Err()
	}
	c.agent.mu.Lock()
	defer c.agent.mu.Unlock()
	return core.Apply(&c.agent.told, c.agent.told.Index+1, cmd)
}

func TestPrepareRestart(t *testing.T) {
	current := core.NewRunID("run")
	for name, c := range map[string]struct {
		index             uint64
		runID             string
		noQuorum, decides bool
		want              time.Duration
	}{
		"the leader decides":    {1, current, false, true, time.Second},
		"the leader does not":   {1, current, false, false, pauseTimeout},
		"there is no quorum":    {1, current, true, false, pauseTimeout},
		"a node is older":       {1, "run/10", false, false, 0},
		"it has not joined yet": {0, current, false, false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newAgent(t)
			cluster := applyingCluster{agent: a, noQuorum: c.noQuorum}
			a.node.Cluster = cluster
			a.told = core.State{
				Index: c.index,
				Nodes: map[string]core.Node{"h1": {Name: "h1", RunID: current}, "h2": {Name: "h2", RunID: c.runID}},
				Protections: map[string]core.Protection{"g1": {
					Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Backup: "h2", Phase: core.Protected},
				}},
			}
			a.newJob(a.told, a.told.Protections["g1"], false)
			if c.decides {
				time.AfterFunc(time.Second, func() {
					_ = cluster.Propose(t.Context(), core.Command{Kind: core.GoSolo, Domain: "g1"})
				})
			}

			began := time.Now()
			err := a.PrepareRestart(t.Context())
			if took := time.Since(began).Truncate(time.Second); took != c.want || (err == nil) != c.decides {
				t.Errorf("%s: got %v after %v, want success: %t after %v", name, err, took, c.decides, c.want)
			}
			if !a.RunsGuests() || a.LostLibvirt() || a.HoldsLastCopy() {
				t.Errorf("%s: want a host that only runs a guest", name)
			}
		})
	}
}
