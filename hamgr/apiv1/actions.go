package apiv1

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Action says whether a request can work now. It may still fail for what only a host can tell.
type Action struct {
	Possible bool     `json:"possible"`
	Why      string   `json:"why,omitempty"` // why it is not possible
	Advice   string   `json:"advice,omitempty"`
	Warning  string   `json:"warning,omitempty"` // what to know before confirming it
	Host     string   `json:"host,omitempty"`    // where the guest would run
	Hosts    []string `json:"hosts,omitempty"`   // the possible backup hosts
}

// GuestActions has the actions that apply to a guest in its phase.
type GuestActions struct {
	Start      *Action `json:"start,omitempty"`
	StartStale *Action `json:"start_stale,omitempty"` // with lose_newer_writes
	Move       *Action `json:"move,omitempty"`
	Reboot     *Action `json:"reboot,omitempty"`
	Stop       *Action `json:"stop,omitempty"`
	Cancel     *Action `json:"cancel,omitempty"` // of a pending stop or reboot
	Unprotect  *Action `json:"unprotect,omitempty"`
}

// HostActions has the actions that apply to a node.
type HostActions struct {
	Drain   *Action `json:"drain,omitempty"`
	Undrain *Action `json:"undrain,omitempty"`
	Protect *Action `json:"protect,omitempty"` // a guest on this host
}

// offerer applies the Rules to a status. It adds the cases in which the leader would accept a request that then makes
// no progress.
type offerer struct {
	Rules
	nodes     map[string]NodeStatus
	available []string // the hosts that can take guests and replicas
	blocked   error    // why no action is possible
}

func (s *Status) newOfferer() *offerer {
	o := &offerer{nodes: map[string]NodeStatus{}}
	o.State = core.State{Nodes: map[string]core.Node{}, Parts: map[string][]core.PartRecord{}}
	for _, n := range s.Nodes {
		o.nodes[n.Name], o.State.Nodes[n.Name] = n, n.Node
		if n.Usable() && !n.IsDown() {
			o.available = append(o.available, n.Name)
		}
		// Each guest's rules read all parts of its hosts, and each of its volumes may be one.
		o.State.Parts[n.Name] = slices.DeleteFunc(slices.Clone(s.Parts[n.Name]), func(r core.PartRecord) bool {
			return r.Kind == core.StoragePart && r.Health == core.HealthOK && !r.Shared
		})
	}
	o.StateOf = func(host string) NodeState {
		if n, known := o.nodes[host]; known && n.IsDown() {
			return n.State
		}
		return NodeAlive // A host that the responding node does not monitor is no obstacle.
	}
	o.Dead = func(host string) (bool, string) {
		if n := o.nodes[host]; ofState[n.State].Down {
			return true, host + " is " + n.Condition()
		}
		return false, ""
	}
	o.Responds = func(host string) bool { return o.nodes[host].State != NodeSilent }

	switch {
	case s.ReadOnly:
		o.blocked = Failure(CodeForbidden, "", "you have read-only access")
	case s.Leader == "":
		o.blocked = Failure(CodeUnreachable, "", "nothing can be changed until the cluster has a leader")
	}
	return o
}

// offer returns a, which is possible unless there is a refusal.
func (o *offerer) offer(a Action, refusals ...error) *Action {
	err := cmp.Or(o.blocked, cmp.Or(refusals...))
	if a.Possible = err == nil; err != nil {
		e := AsError(err)
		a.Why, a.Advice = e.Message, e.Advice
	}
	return &a
}

// checkUp refuses a request that a host would have to carry out while it is down.
func (o *offerer) checkUp(host string) error {
	if dead, why := o.Dead(host); dead {
		return Failure(CodeUnreachable, "", "%s", why)
	}
	return nil
}

func (o *offerer) forGuest(guest *ProtectionStatus) (a GuestActions) {
	p, awaitsOthers := guest.Protection, guest.Wait.Code == core.WaitDependency
	if awaitsOthers && p.Phase == core.Recovering { // The status shows that phase before the failover is decided.
		p.Phase = core.Protected
	}
	up := o.checkUp(p.Primary)

	switch {
	case p.Phase == core.Off:
		a.Start, a.StartStale = o.starts(p, o.StartOff)
		to, err := o.MoveOff(p, "")
		a.Move = o.offer(Action{Host: to}, err)
	case p.Phase == core.Lost:
		a.Start, a.StartStale = o.starts(p, o.StartLost)
	case awaitsOthers:
		a.Start = o.offer(Action{Host: p.Backup})
	default:
		a.Move = o.offer(Action{Host: p.Backup}, CheckReplica(p), CheckNotMoving(p), up, o.MoveTo(p, p.Backup, false))
		if CheckRunning(p) == nil {
			a.Stop = o.offer(Action{}, CheckNotMoving(p), up)
			a.Reboot = a.Stop
		}
	}
	if awaitsOthers && a.Start.Warning == "" {
		a.Start.Warning = p.Domain + " will start without waiting for " + guest.Wait.For
	}
	if p.Power.Pending() {
		a.Cancel = o.offer(Action{})
	}
	a.Unprotect = o.unprotect(p, guest.Wait)
	return a
}

// starts returns the start of a guest with all of its writes, and that from a stale replica if one can be booted.
func (o *offerer) starts(p core.Protection, rule func(core.Protection, bool) (bool, error)) (whole, stale *Action) {
	var a Action
	dead, why := o.Dead(p.Primary)
	fromReplica, err := rule(p, false)
	switch {
	case err != nil:
	case !fromReplica:
		a.Host = p.Primary
	case dead:
		a.Host = p.Spare.Node
		a.Warning = fmt.Sprintf("%s, so %s will boot on %s. Make sure that it is not running on %s",
			why, p.Domain, a.Host, p.Primary)
		if p.Phase == core.Off && o.State.HealthyCopy(p) == "" {
			a.Warning += ". The boot may fail: " + o.State.OffAdvice(p)
		}
	default:
		a.Host = p.Spare.Node
	}

	if fromReplica, err := rule(p.ForAdvice(dead), true); err == nil && fromReplica && p.Spare.LacksWrites() {
		warning := fmt.Sprintf("%s will boot from the stale copy on %s, and lose all writes after %s. ",
			p.Domain, p.Spare.Node, p.Spare.Of.UTC().Format(time.RFC3339))
		if p.Spare.Unclean {
			warning += "That copy is not crash-consistent, so its file systems and databases may be corrupt. "
		}
		stale = o.offer(Action{Host: p.Spare.Node, Warning: warning + p.Primary + " must be powered off"})
	}
	return o.offer(a, err), stale
}

func (o *offerer) unprotect(p core.Protection, wait core.Wait) *Action {
	rules := o.Rules
	if wait.Code == core.WaitNotDeclaredDead {
		rules.Dead = func(string) (bool, string) { return false, "" }
	}
	err := rules.Unprotect(p, func() bool { return true })
	if p.Phase == core.Recovering {
		err = Failure(CodeConflict, "unprotect it when it does", "%s does not run on %s yet", p.Domain, p.Primary)
	}
	return o.offer(Action{Warning: UnprotectWarning(p)}, err)
}

// UnprotectWarning says which writes a guest loses when its protection p ends, or returns "".
func UnprotectWarning(p core.Protection) string {
	if p.Phase != core.Lost || p.Former == "" {
		return ""
	}
	return fmt.Sprintf("the copy of %s on %s will continue, without any writes made on %s", p.Domain, p.Former, p.Primary)
}

func (o *offerer) forHost(n NodeStatus) (a HostActions) {
	switch {
	case n.Drained || n.Leaving:
		a.Undrain = o.offer(Action{Warning: n.Unavailable()})
	case !n.Witness:
		a.Drain = o.offer(Action{}) // Only its plan tells what can leave.
	}
	if n.Witness {
		return a
	}

	others := slices.DeleteFunc(slices.Clone(o.available), func(host string) bool { return host == n.Name })
	var alone error
	if len(others) == 0 {
		alone = Failure(CodeRefused, "", "no other host is in service to take a replica")
	}
	a.Protect = o.offer(Action{Hosts: others}, o.checkUp(n.Name), alone)
	return a
}

// Unavailable says why a host takes no guests even if it is not drained, or returns "".
func (n NodeStatus) Unavailable() string {
	if !n.IsDown() {
		return ""
	}
	return n.Name + " is " + n.Condition() + ", and takes no guests until that is fixed"
}
