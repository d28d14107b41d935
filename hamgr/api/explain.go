package api

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// explain runs on the leader, and uses the same view as the leader's decisions. It asks the candidates again, because
// the operator may just have repaired one. The hosts that would receive the next replica also start a test standby.
func (s *Server) explain(r *http.Request, p core.Protection) (core.Explanation, error) {
	asked := s.View().Unfit // Taken first, because answers expire while slower hosts are asked.
	// Every question to a candidate begins with one to the guest's host, so an unreachable host would only cause timeouts.
	unreachable := len(s.reached(s.Cluster.State(), []string{p.Primary})) == 0
	if unreachable || p.Phase != core.Solo && p.Phase != core.Syncing && p.Phase != core.Protected {
		e, err := core.Explain(s.Cluster.State(), s.View(), p.Domain)
		e.Network = s.Network.Faults()
		return e, err
	}

	ctx, cancel := context.WithTimeout(r.Context(), explainTimeout)
	defer cancel()
	trials, cancelTrials := context.WithTimeout(ctx, trialTimeout)
	defer cancelTrials()

	suitable := s.askCandidates(ctx, s.Cluster.State(), p)
	v := s.View()
	var tested []string // by this request
	v.Unfit = func(q core.Protection, node string) (string, bool) {
		if last := v.LastTest(p, node); last.Refused && q.Domain == p.Domain && slices.Contains(tested, node) {
			return last.Why, true
		}
		return asked(q, node)
	}
	for { // A failed test start changes the forecast, so repeat until all hosts in it have been tested.
		v = s.Candidates.WithTests(v, s.Cluster.State().Nodes)
		e, err := core.Explain(s.Cluster.State(), v, p.Domain)
		if err != nil {
			return e, err
		}
		candidates := append(e.NextBackups(), s.reached(s.Cluster.State(), []string{p.Backup})...)
		// The forecast avoids the hosts on which a test start has failed, but they may have been repaired.
		next := slices.DeleteFunc(slices.Collect(maps.Keys(suitable)), func(host string) bool {
			return slices.Contains(tested, host) || !slices.Contains(candidates, host) && v.LastTest(p, host).Why == ""
		})
		if len(next) > 0 {
			tested = append(tested, next...)
			hosts.Ask(next, func(host string) (core.TestResult, error) {
				return s.Candidates.Test(trials, s.Cluster.State(), p, host), nil
			})
			continue
		}
		for _, node := range candidates {
			for _, what := range suitable[node].Texts() {
				e.Differ = append(e.Differ, core.Unfit{Node: node, Why: what})
			}
		}
		e.Differ = append(e.Differ, s.bridgesDiffer(ctx, s.Cluster.State(), p, candidates...)...)
		e.Network = s.Network.Faults()
		return e, nil
	}
}

// ifDead predicts how the failure of each host would affect the guests. It uses what the leader already knows, and asks
// no host.
func (s *Server) ifDead(*http.Request, json.RawMessage) (any, error) {
	return core.IfHostsDie(s.Cluster.State(), s.View()), nil
}

// ifNetworkFails predicts how a failure of the management network would affect the guests.
func (s *Server) ifNetworkFails(r *http.Request, _ json.RawMessage) (any, error) {
	if s.NetworkImpact == nil {
		return apiv1.NetworkImpact{Outcome: "the effect is unknown"}, nil
	}
	return s.NetworkImpact(r.Context()), nil
}

const (
	// explainTimeout limits all the steps of explain, so that the leader answers before a node that has forwarded the
	// request gives up.
	explainTimeout = forwardTimeout - 2*time.Second

	// trialTimeout limits the wait for all hosts that start a test standby, and leaves time to compare the bridges. A
	// timeout does not disqualify a host, because a slow host can still be a good backup host.
	trialTimeout = explainTimeout - 3*time.Second
)
