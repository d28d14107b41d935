package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hooks"
	"github.com/hamgr/hamgr/internal/wait"
)

// Any host can get a guest's replica, so a libvirt hook on one host is a risk for all guests. A new protection needs
// consent. A hook that appears later is reported as a problem of its host, and costs no guest its replica.

// hookInterval is how often the hooks are examined.
const hookInterval = 10 * time.Second

// HookRisks returns the risk core.RiskHooks if a hook on this host cannot follow a guest to its replica, unless the
// host's settings accept that.
func (a *Agent) HookRisks(context.Context) (finding.List, error) {
	if effect := a.hookEffect(); effect != "" {
		return finding.List{
			finding.Block(core.RiskHooks, "on %s, %s", a.node.Name, effect).Advise("%s, or use restart mode", hookRemedy),
		}, nil
	}
	return nil, nil
}

const hookRemedy = `make each hook look for state="waiting" and act on the operation started, which alone is repeated ` +
	`at a takeover (see "libvirt hooks" in docs/reference/limits.md)`

// hookEffect describes the hooks that cannot follow a guest, or returns "" if there are none or they are accepted.
func (a *Agent) hookEffect() string {
	if a.node.Accepts(core.RiskHooks) {
		return ""
	}
	var paths []string
	_, unaware := hooks.Split()
	for _, h := range unaware {
		if h.Err != nil {
			h.Path += " (unreadable)"
		}
		paths = append(paths, h.Path)
	}
	if len(paths) == 0 {
		return ""
	}
	return "libvirt's hook " + strings.Join(paths, ", ") + " would miss a takeover, or mistake a replica for its guest"
}

// watchHooks keeps the report about this host's hooks current.
func (a *Agent) watchHooks(ctx context.Context, state func() core.State) {
	for reported := ""; a.node.ReportProblem != nil && wait.Sleep(ctx, hookInterval) == nil; {
		if problem := a.hookProblem(state()); problem != reported {
			a.node.ReportProblem("hooks", problem)
			reported = problem
		}
	}
}

// hookProblem returns the problem that this host's hooks are for guests without consent, or "".
func (a *Agent) hookProblem(s core.State) string {
	var first string // Naming all guests would change the problem with each new one.
	for name, p := range s.Protections {
		if !p.Function && p.Mode.HasRisk(core.RiskHooks) && !slices.Contains(p.Accept, core.RiskHooks) {
			first = min(cmp.Or(first, name), name)
		}
	}
	if first == "" {
		return ""
	}
	effect := a.hookEffect()
	if effect == "" {
		return ""
	}
	return fmt.Sprintf("%s, such as %s; %s, or add hooks to the setting accept", effect, first, hookRemedy)
}
