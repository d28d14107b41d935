package chaos

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/internal/shell"
)

// unhealthy returns why it is not safe to inject a fault now, or "" if it is.
func unhealthy(s apiv1.Status, guests []string) string {
	if err := s.Known(); err != nil {
		return err.Error()
	}
	if s.Leader == "" {
		return "the cluster has no leader"
	}

	for _, n := range s.Nodes {
		switch {
		case n.State != apiv1.NodeAlive:
			return n.Name + " is " + n.State
		case n.Leaving:
			return n.Name + " is shutting down or has not come back yet"
		}
	}

	for _, name := range guests {
		p, err := s.Guest(name)
		switch {
		case err != nil:
			return err.Error()
		case p.Phase != core.Protected && p.Reason != "":
			return fmt.Sprintf("%s is %s: %s", name, p.Phase, p.Reason)
		case p.Phase != core.Protected:
			return fmt.Sprintf("%s is %s", name, p.Phase)
		case p.Moving || p.WantedMode != "":
			return name + " is moving or changing its mode"
		case p.Suspended:
			return name + " is suspended"
		case p.Stats == nil || !p.Function && !p.Stats.Session:
			return name + " is not taking checkpoints"
		}
		for _, host := range []string{p.Primary, p.Backup} {
			if part, failed := (core.State{Parts: s.Parts}).FailedPart(p.Protection, host); failed {
				return part.Describe(host)
			}
		}
	}

	return ""
}

// unhealthy also checks that each host has responded, and has no active fault.
func (v view) unhealthy(guests []string) string {
	for _, n := range v.Nodes {
		switch h := v.hosts[n.Name]; {
		case v.errs[n.Name] != nil:
			return fmt.Sprintf("%s did not report which guests a fault would affect: %v", n.Name, v.errs[n.Name])
		case h.Stuck != "":
			return fmt.Sprintf("a fault was not reverted on %s: %s", n.Name, h.Stuck)
		case h.Fault != "":
			return fmt.Sprintf("%s is still active on %s; run systemctl stop %s there to end it",
				h.Fault, n.Name, catalogue.Unit)
		}
	}
	return unhealthy(v.Status, guests)
}

// refusal is the reason for skipping a step, with advice.
type refusal struct {
	Why  string `json:"why"`
	Help string `json:"help,omitempty"`
}

// refuse returns why a step must be skipped, or nil if it is safe.
func (v view) refuse(s Step, o Options) *refusal {
	i := slices.IndexFunc(v.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == s.Host })
	h := v.hosts[s.Host]
	guest, _ := v.Guest(s.Guest)
	switch {
	case i < 0:
		return &refusal{Why: fmt.Sprintf("%s has no %s host", s.Guest, s.On)}
	case s.fault.Guest && s.fault.Order == "" && guest.Function:
		return &refusal{Why: s.Guest + " is not a virtual machine"}
	case s.fault.NeedsStandby(s.On) && guest.Mode == core.ModeRestart:
		return &refusal{Why: s.Guest + " is in restart mode, so its replica has no QEMU process"}
	case h.Lacks[s.Fault] != "" && !s.byCommand(o):
		return &refusal{Why: h.Lacks[s.Fault]}
	}
	if !s.fault.Guest {
		if why := v.refuseHost(v.Nodes[i], s, o); why != nil {
			return why
		}
	}
	for _, d := range v.deaths[s.Host] {
		if !d.Survives && slices.Contains(o.Guests, d.Domain) {
			return &refusal{
				Why:  fmt.Sprintf("%s might not survive it: %s", d.Domain, d.Outcome),
				Help: "hamgr explain " + shell.Arg(d.Domain),
			}
		}
	}
	return nil
}

// refuseHost adds the rules for faults that affect a whole host.
func (v view) refuseHost(n apiv1.NodeStatus, s Step, o Options) *refusal {
	if n.Name == o.Here && s.disconnects() {
		if s.On == catalogue.Primary { // the campaign would never test a failover
			return &refusal{
				Why:  "this command is running there, and so is " + s.Guest,
				Help: "run it on a host that does not run " + s.Guest,
			}
		}
		return &refusal{"this command is running there", "run it on another host as well"}
	}

	if n.Witness {
		return &refusal{Why: "it is the witness"}
	}
	others := slices.DeleteFunc(slices.Clone(v.hosts[n.Name].Guests), func(g string) bool {
		return slices.Contains(o.Guests, g)
	})

	if len(others) > 0 {
		return &refusal{
			Why:  "it would also affect " + strings.Join(others, ", "),
			Help: "include these guests in the campaign, or move them to another host",
		}
	}

	managers, left := 0, 0
	for _, m := range v.Nodes {
		if m.Manager {
			managers++
			if m.State == apiv1.NodeAlive && m.Name != n.Name && (core.State{Parts: v.Parts}).StoresLog(m.Name) {
				left++
			}
		}
	}
	if left < core.Majority(managers) {
		return &refusal{
			Why:  fmt.Sprintf("the managers would lose quorum: %d of %d would be left", left, managers),
			Help: "hamgr manager add",
		}
	}

	if s.cutsGuestNetwork() {
		return v.refuseNetworkCut(s, o)
	}
	return nil
}
