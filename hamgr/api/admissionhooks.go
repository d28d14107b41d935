package api

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
)

// hookTimeout limits the question about a host's hooks.
const hookTimeout = 5 * time.Second

// findHooks asks all hosts for the risks of their libvirt hooks, because each may get the replica one day. A host that
// does not answer must not prevent a protection. It reports such hooks as its own problem when it is back.
func (a *admission) findHooks(ctx context.Context) error {
	if a.info.Function || !a.p.Mode.HasRisk(core.RiskHooks) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	answers := fromHosts(a.Server, a.st, a.st.Hosts(), func(host string) (finding.List, error) {
		return a.host(host).HookRisks(ctx)
	})

	for _, host := range slices.Sorted(maps.Keys(answers)) {
		switch found := answers[host]; {
		case len(found) == 0:
		case a.ofHooks == nil:
			a.ofHooks = slices.Clone(found)
		default: // Most clusters have the same hooks on all hosts.
			a.ofHooks[0].Message += "; likewise on " + host
		}
	}
	return nil
}
