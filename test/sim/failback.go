package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file reboots hosts in turn, and checks what the automatic return of their guests may cost and never does. The
// checks keep their own records, and do not read core.Failback.

// Unwanted is the check that a guest returns only when it may, and is not harmed by that.
const Unwanted = "unwanted-return"

// These are the situations that the reboots must reach.
const (
	returned       = "a return after a shutdown"
	displacedTwice = "a second shutdown before a return"
	returnRuledOut = "an event that rules a return out"
)

// failbacks are the records of the checks.
type failbacks struct {
	registered [maxHosts]time.Duration // when each host's daemon last registered
	drained    [maxHosts]time.Duration // when an operator last drained it
	guests     [maxVMs]struct {
		displaced bool // a shutdown has taken it from its preferred host, and nothing has ruled its return out
		tried     bool // since the last shutdown
		returning bool
	}
}

// drawFailback reboots some or all hosts in turn, and mostly does not wait for their guests. Two thirds of the schedules
// add failures and an operator's requests.
func drawFailback(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x6261636b))
	upTo := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
	s := Schedule{
		Seed: seed, Hosts: 3 + r.IntN(2), Managers: 3, Disks: r.IntN(4) > 0, Latency: 100 * time.Microsecond,
		ReturnAfter: 4*time.Second + upTo(4*time.Second), Upgrades: r.IntN(6) == 0,
	}
	if s.Hosts == 3 && r.IntN(3) == 0 {
		s.Witness = 3
	}
	order := slices.DeleteFunc(r.Perm(s.Hosts), func(host int) bool { return host+1 == s.Witness })
	for range 1 + r.IntN(maxVMs) {
		s.VMs = append(s.VMs, VM{
			Primary: order[r.IntN(2)], Pinned: -1, Auto: true, Mode: modes[r.IntN(len(modes))],
			Epoch: 200 * time.Millisecond, Migration: time.Duration(r.IntN(2)) * 500 * time.Millisecond,
		})
	}

	s.Calm = warmUp
	for _, host := range order[:1+r.IntN(len(order))] {
		s.addFaults(Fault{Kind: HostShutdown, At: s.Calm, For: 2 * time.Second, Target: Target(host), Takes: 3 * time.Second})
		s.Calm += 6*time.Second + upTo(s.ReturnAfter)
	}
	for range r.IntN(3) {
		kinds := []FaultKind{PowerOff, KillHamgr, RestartHamgr, CutOff, AskDrain, AskMove, AskMoveNow}
		f := Fault{Kind: kinds[r.IntN(len(kinds))], At: warmUp + upTo(s.Calm-warmUp), VM: r.IntN(len(s.VMs))}
		f.For, f.Target = f.Kind.drawDuration(r), []Target{Target(order[0]), Target(order[0]), Leader, Primary}[r.IntN(4)]
		s.addFaults(f)
	}
	return s
}

// withFailbacks adds the setting and the hosts' QEMU versions to the leader's view.
func (w *World) withFailbacks(v core.View) core.View {
	if v.ReturnAfter = w.schedule.ReturnAfter; w.mutant == ReturnsEarly {
		v.ReturnAfter /= 2
	}
	if w.schedule.Upgrades && w.mutant != ReturnIgnoresQEMU {
		v.Survey = func(host string) (core.Survey, bool) {
			if w.hosts[hostOf(host)].isUpgraded() {
				return core.Survey{QEMU: "11.0.0"}, true
			}
			return core.Survey{QEMU: "10.0.0"}, true
		}
	}
	return v
}

func (h *host) isUpgraded() bool { return h.w.schedule.Upgrades && h.halts > 0 }

// checkFailbacks follows each command that has been applied.
func (w *World) checkFailbacks(before, now *state) {
	c, f := now.order.Command, &w.failbacks
	switch {
	case w.schedule.ReturnAfter == 0:
	case c.Kind == core.RegisterNode && before.s.Nodes[c.Node.Name].RunID != c.Node.RunID:
		f.registered[hostOf(c.Node.Name)] = w.now
		if was := before.s.Nodes[c.Node.Name]; !was.Leaving && !was.Restarting {
			w.ruleOutReturnsTo(c.Node.Name)
		}
	case c.Kind == core.Drain && !c.Node.Leaving:
		f.drained[hostOf(c.Node.Name)] = w.now
		w.ruleOutReturnsTo(c.Node.Name)
	case c.Domain != "":
		w.followFailback(w.vms[vmOf(c.Domain)], c, before.s, now.s)
	}
}

func (w *World) ruleOutReturnsTo(host string) {
	for _, g := range w.vms {
		if g.home() == host {
			g.ruleOutReturn()
		}
	}
}

func (g *vm) home() string { return names[g.w.schedule.VMs[g.id].Primary] }

func (g *vm) ruleOutReturn() {
	if f := &g.w.failbacks.guests[g.id]; f.displaced {
		f.displaced = false
		g.w.stats.Reached[returnRuledOut]++
	}
}

func (w *World) followFailback(g *vm, c core.Command, before, now core.State) {
	f, was, is := &w.failbacks.guests[g.id], before.Protections[c.Domain], now.Protections[c.Domain]
	switch {
	case strings.HasPrefix(c.Cause, "it returns to"):
		if !f.returning { // A new leader may repeat the command.
			w.checkReturn(g, before)
		}
		f.returning, f.tried = true, true
		w.stopWatching() // An earlier fault's limits do not apply to this move.
	case c.Kind == core.Move && strings.Contains(c.Cause, "is shutting down") && !before.Nodes[was.Primary].Drained:
		if f.displaced && was.Primary != g.home() {
			w.stats.Reached[displacedTwice]++
		}
		f.displaced, f.returning, f.tried = f.displaced || was.Primary == g.home(), false, false
	case c.Kind == core.Move && !strings.HasPrefix(c.Cause, "move requested"),
		c.Kind == core.FailOver && !c.Planned && !before.Nodes[was.Primary].Stopping:
		f.returning = false
		g.ruleOutReturn()
	}

	atHome := is.Primary == g.home()
	if f.returning && slices.ContainsFunc(w.hosts, func(h *host) bool { return before.Nodes[h.name].Stopping }) {
		f.tried = false
	}
	if f.returning && atHome && is.Phase == core.Protected {
		w.stats.Reached[returned]++
	}
	if !is.Moving && is.Destination == "" && (!atHome || is.Phase == core.Protected || is.Phase == core.Lost) {
		f.returning, f.displaced = false, f.displaced && !atHome
	}
}

// checkReturn judges the start of a return.
func (w *World) checkReturn(g *vm, s core.State) {
	f, home, name := &w.failbacks, w.hosts[hostOf(g.home())], domains[g.id]
	hasBackupHost := slices.ContainsFunc(w.hosts, func(h *host) bool { return h != home && h.isUpgraded() })
	switch healthy := w.now - f.registered[home.id]; {
	case !f.guests[g.id].displaced:
		w.harmed(Unwanted, "%s returns after a failure, a drain or an operator's move", name)
	case f.guests[g.id].tried:
		w.harmed(Unwanted, "%s tries to return for a second time", name)
	case healthy < w.schedule.ReturnAfter*3/4: // The hosts' clocks differ.
		w.harmed(Unwanted, "%s returns to a host that has been back for only %s", name, ms(healthy))
	case home.isUpgraded() && !hasBackupHost && s.Protections[name].Mode != core.ModeRestart:
		w.harmed(Unwanted, "%s returns to the only host with a new QEMU, where it can get no replica", name)
	}
	for _, other := range w.vms {
		p := s.Protections[domains[other.id]]
		drains := p.Phase == core.Protected && s.Nodes[p.Primary].Drained && w.now > f.drained[hostOf(p.Primary)]+tryTimeout
		if f.guests[other.id].returning || drains {
			w.harmed(Unwanted, "%s returns while %s is being moved", name, p.Domain)
		}
	}
}

// checkNoRebootForReturn runs when a guest is shut down for a move.
func (w *World) checkNoRebootForReturn(vm int) {
	if w.failbacks.guests[vm].returning {
		w.harmed(Unwanted, "%s is rebooted for its return", domains[vm])
	}
}

// awaitsReturn reports whether a protected guest has yet to return. If only the reboots have disturbed it, it must.
func (g *vm) awaitsReturn() bool {
	s, p := g.w.schedule, g.w.ledger.newest().s.Protections[domains[g.id]]
	undisturbed := !slices.ContainsFunc(s.Faults, func(f Fault) bool { return f.Kind != HostShutdown })
	migrates := p.Mode != core.ModeRestart || s.VMs[g.id].Migration > 0
	must := s.ReturnAfter > 0 && undisturbed && migrates && !s.Upgrades && p.Primary != g.home()
	return must || p.Failback.Host != "" && !p.Failback.Reported
}
