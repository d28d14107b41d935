package dashboard_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestAlarmsAgree compares the alarms with the status, in the states of TestViewsAgree. Alarms have delays, and one can
// stand for several problems, so they are not equal. But they must be silent about a healthy cluster, and about no guest
// that is down.
func TestAlarmsAgree(t *testing.T) {
	onDrainedHosts := 0
	for seed := range uint64(allSeeds) {
		s, _ := drawStatus(t, rand.New(rand.NewPCG(seed, 1)))
		alarms := alarmsOf(t, func() *fixture { return draw(rand.New(rand.NewPCG(seed, 1))).fixture })
		about := func(name string) bool {
			return slices.ContainsFunc(alarms, func(id string) bool { return slices.Contains(strings.Split(id, "/"), name) })
		}
		if s.Summary.Healthy && len(alarms) > 0 {
			t.Errorf("seed %d: got the alarms %v in a healthy cluster", seed, alarms)
		}
		if s.Leader == "" {
			if !slices.Contains(alarms, "hamgr.cluster.quorum/h1") {
				t.Errorf("seed %d: got the alarms %v without a leader", seed, alarms)
			}
			continue
		}

		for _, p := range s.Protections {
			host := s.Nodes[slices.IndexFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == p.Primary })]
			if p.Verdict.Condition != apiv1.GuestDown {
				continue
			}
			if !about(p.Domain) && !slices.Contains(alarms, "hamgr.host.away/"+host.Name) {
				t.Errorf("seed %d: %s is %s on %s, which is %s, but the alarms are %v",
					seed, p.Domain, p.Verdict.Text, host.Name, host.Verdict.Text, alarms)
			}
			if p.Waiting != "" && host.Drained {
				onDrainedHosts++
			}
		}
	}
	if onDrainedHosts == 0 {
		t.Error("no guest has waited on a drained host")
	}
}
