package sim

import (
	"strings"
	"time"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/hamgr/core"
)

// faults lists each kind of fault with its weight, its longest duration (0 if it is instantaneous) and its description.
var faults = []struct {
	kind    FaultKind
	weight  int
	longest time.Duration
	told    string
}{
	{KillHamgr, 10, 4 * time.Second, "hamgr on HOST is killed"},
	{StopHamgr, 3, 2 * time.Second, "operator: stops hamgr on HOST"},
	{PowerOff, 10, 5 * time.Second, "HOST has no power"},
	{KillQEMU, 8, 0, "QEMU of GUEST is killed"},
	{HangQEMU, 5, 4 * time.Second, "QEMU of GUEST hangs"},
	{Sleep, 4, 4 * time.Second, "GUEST sleeps"},
	{Panic, 3, 0, "the kernel of GUEST panics; it is reset"},
	{PanicEnd, 2, 0, "the kernel of GUEST panics; it is ended"},
	{PanicStay, 3, 2 * time.Second, "the kernel of GUEST panics; it stands still"},
	{StandStill, 14, 3 * time.Second, "hamgr on HOST stands still"},
	{CutOff, 10, 3 * time.Second, "HOST is cut off"},
	{CutPair, 8, 3 * time.Second, "HOST and PEER do not reach each other"},
	{DeafTo, 8, 3 * time.Second, "HOST does not hear PEER"},
	{Deaf, 5, 2 * time.Second, "HOST hears nobody"},
	{Mute, 5, 2 * time.Second, "nobody hears HOST"},
	{GuestNet, 3, time.Second, "the guests of HOST are off the network"},
	{Storm, 5, 2 * time.Second, "messages are lost, late, doubled"},
	{ClockJump, 4, 0, "the clock of HOST jumps by JUMP"},
	{DiskStall, 6, 2 * time.Second, "the disk of HOST does not answer"},
	{NoMemory, 3, 2 * time.Second, "HOST has no memory for a standby"},
	{NoBoot, 4, 4 * time.Second, "HOST can boot no guest"},
	{AskMode, 5, 0, "operator at HOST: another mode for GUEST"},
	{AskMove, 4, 0, "operator at HOST: failover of GUEST"},
	{AskMoveNow, 2, 0, "operator at HOST: failover of GUEST at once"},
	{AskDrain, 3, 2 * time.Second, "operator: drain HOST"},
	{AskEnd, 2, 0, "operator at HOST: unprotect GUEST"},
	{AskBegin, 5, 0, "operator at HOST: protect GUEST"},
	{AskManager, 5, 0, "operator: HOST is to be a manager"},
	{AskDismiss, 5, 0, "operator: HOST is to be no manager"},
	{AskUnbuffered, 0, 0, "operator at HOST: unbuffered traffic of GUEST on or off"},
	{AskLoss, 0, 0, "operator at HOST: another policy for a loss of GUEST"},
	{Firewall, 0, 2 * time.Second, "the firewall of HOST passes only established flows"},
	{LinksDown, 0, 900 * time.Millisecond, "HOST loses both networks"},
	{SlowLink, 0, 10 * time.Second, "HOST sends checkpoints at 4 Mbit/s"},
	{LossyLink, 0, 4 * time.Second, "HOST loses 5% of its packets"},
	{ReplicaStall, 0, 10 * time.Second, "the disk under the replicas of HOST stalls"},
	{OutOfMemory, 0, 0, "HOST runs out of memory"},
	{SlowFlush, 0, 9 * time.Second, "each flush of a replica on HOST takes TAKES"},
	{SlowResume, 0, 9 * time.Second, "HOST needs TAKES to run a guest"},
	{LibvirtDies, 0, 9 * time.Second, "libvirt on HOST is dead"},
	{LibvirtHangs, 0, 9 * time.Second, "libvirt on HOST hangs"},
	{RestartHamgr, 0, 900 * time.Millisecond, "operator: restarts hamgr on HOST, which is down"},
	{HostShutdown, 0, 0, "HOST shuts down"},
	{DeadDisk, 0, 0, "the guests' disk on HOST is dead"},
	{BrokenCable, 0, 0, "the guests' cable of HOST is broken"},
	{SlowDisk, 0, 0, "the guests' disk on HOST is slow"},
	{DeadState, 0, 0, "the state disk of HOST is reported as dead"},
	{BadSector, 0, 0, "a verification finds a bad sector on HOST"},
	{LostProbes, 0, 0, "the probes of HOST are lost"},
}

// told is the description of a kind of fault.
func (k FaultKind) told() string {
	for _, f := range faults {
		if f.kind == k {
			return f.told
		}
	}
	return scripted[k]
}

// scripted describes the kinds of faults that only hangCases uses.
var scripted = map[FaultKind]string{ShutDown: "GUEST is off", Release: "operator: releases GUEST on HOST"}

// aboutVM reports whether a fault of this kind applies to a guest.
func (k FaultKind) aboutVM() bool { return strings.Contains(k.told(), "GUEST") }

// betweenTwo reports whether a fault of this kind has a peer host.
func (k FaultKind) betweenTwo() bool { return strings.Contains(k.told(), "PEER") }

// told is a fault in words.
func (f Fault) told(a *active) string {
	text := strings.NewReplacer("HOST", names[a.target], "PEER", names[max(0, a.peer)], "GUEST", domains[f.VM], "JUMP", ms(f.Jump),
		"TAKES", ms(f.Takes)).Replace(f.Kind.told())
	if f.For > 0 && !f.Lasts {
		text += " for " + ms(f.For)
	}
	return text
}

// allFaults is the end of all.
const allFaults = ^uint32(0)

// active is a fault that goes on.
type active struct {
	on           bool
	target, peer int
	copy         *copy // of HangQEMU, Sleep and PanicStay
}

// resolve finds the host that a target means now; -1: none.
func (w *World) resolve(t Target) int {
	role := func(of Target) *core.Protection {
		if i := int(t - of); i < len(w.vms) {
			return w.vms[i].agreed()
		}
		return nil
	}
	switch {
	case t >= Backup:
		if p := role(Backup); p != nil && p.Backup != "" {
			return hostOf(p.Backup)
		}
		return -1
	case t >= Primary:
		if p := role(Primary); p != nil {
			return hostOf(p.Primary)
		}
		return -1
	case t == Leader:
		for i := range w.hosts {
			if p := w.hosts[i].proc; p != nil && p.raft.role == leading {
				return i
			}
		}
		return -1
	}
	return int(t)
}

// begins has a fault happen, if there is what it is to happen to.
func (w *World) begins(i int) {
	f := w.schedule.Faults[i]
	if w.stable || w.outlasts {
		return
	}
	a, rested := &w.active[i], w.atRest()
	a.target, a.peer = w.resolve(f.Target), w.resolve(f.Peer)
	if a.target < 0 || !w.inflict(f, a) {
		return
	}
	w.stats.Faults[f.Kind]++
	w.expect(f, a, rested)
	w.disturb(f)
	w.compareFrom(f, a)
	a.on = f.For > 0
	if w.say != nil {
		w.tell("FAULT", "%s", f.told(a))
	}
	if a.on && !f.Lasts {
		w.after(f.For, event{kind: faultOff, arg: uint32(i)})
	}
}

// inflict says whether it could be done.
func (w *World) inflict(f Fault, a *active) bool {
	h := w.hosts[a.target]
	switch f.Kind {
	case KillHamgr:
		if h.proc == nil {
			return false
		}
		h.killHamgr()
	case StopHamgr:
		if h.proc == nil || h.still > 0 {
			return false
		}
		h.stopHamgr()
	case RestartHamgr:
		if h.proc == nil || h.still > 0 {
			return false
		}
		h.proc.restart(f.For)
	case HostShutdown:
		if h.proc == nil || h.still > 0 || h.proc.leaves {
			return false
		}
		h.proc.shutDownHost(f.Takes)
	case SlowFlush, SlowResume, LibvirtDies, LibvirtHangs: // See host.suffers.
	case PowerOff:
		if !h.up {
			return false
		}
		h.powerOff()
	case KillQEMU:
		c := w.vms[f.VM].owner()
		if c == nil {
			return false
		}
		c.die()
		w.checkDoom()
	case HangQEMU:
		if a.copy = w.vms[f.VM].owner(); a.copy == nil {
			return false
		}
		a.copy.hung++
	case Sleep, Panic, PanicEnd, PanicStay:
		a.copy = w.vms[f.VM].owner()
		if a.copy != nil && f.Kind == PanicEnd && !a.copy.host.hasLibvirt() { // Only libvirt would end it.
			return false
		}
		return a.copy != nil && a.copy.does(f.Kind)
	case StandStill:
		h.stop()
	case CutOff, Deaf, Mute:
		w.cut(a, f.Kind, 1)
	case CutPair, DeafTo:
		if a.peer < 0 || a.peer == a.target {
			return false
		}
		w.cut(a, f.Kind, 1)
	case GuestNet:
		h.dark++
	case Storm:
		w.net.storms++
	case ClockJump:
		h.wall += f.Jump
	case DiskStall:
		h.stalled = max(h.stalled, w.now+f.For)
	case NoMemory:
		h.full++
	case NoBoot:
		h.unfit++
	case Firewall, LinksDown, SlowLink, LossyLink, ReplicaStall:
		w.degrade(a, f.Kind, 1)
	case DeadDisk, BrokenCable, SlowDisk, DeadState, BadSector, LostProbes:
		h.breakPart(f.Kind, 1)
	case ShutDown:
		return w.vms[f.VM].shutDown()
	case Release:
		return h.release(f.VM)
	case OutOfMemory:
		return h.outOfMemory()
	default:
		return w.asks(f, h)
	}
	return true
}

// cut counts a fault that cuts links, by 1 or -1.
func (w *World) cut(a *active, k FaultKind, by int) {
	for i := range w.hosts {
		if i == a.target || (k == CutPair || k == DeafTo) && i != a.peer {
			continue
		}
		if k != Mute {
			w.net.cut[i][a.target] += by
		}
		if k == CutOff || k == CutPair || k == Mute {
			w.net.cut[a.target][i] += by
		}
	}
}

func (w *World) ends(i int) {
	if w.awaitsShutdown(i) {
		w.after(shutdownPoll, event{kind: faultOff, arg: uint32(i)})
		return
	}
	if uint32(i) == allFaults {
		w.outlast()
		return
	}
	f, a := w.schedule.Faults[i], &w.active[i]
	if !a.on {
		return
	}
	a.on = false
	w.disturb(f)
	if w.say != nil {
		w.tell("over", "%s", f.told(a))
	}
	h := w.hosts[a.target]
	switch f.Kind {
	case ShutDown:
		w.vms[f.VM].start()
	case KillHamgr, StopHamgr, Release:
		h.startHamgr()
	case PowerOff, HostShutdown:
		h.powerOn()
		if !w.schedule.Timed { // It may return in the middle of the first election, which no real host could.
			w.stopWatching()
		}
	case HangQEMU:
		a.copy.goesOn()
	case Sleep:
		a.copy.asleep = false
	case PanicStay:
		a.copy.reset()
	case StandStill:
		h.cont()
	case CutOff, Deaf, Mute, CutPair, DeafTo:
		w.cut(a, f.Kind, -1)
	case GuestNet:
		h.dark--
	case Storm:
		w.net.storms--
	case NoMemory:
		h.full--
	case NoBoot:
		h.unfit--
	case Firewall, LinksDown, SlowLink, LossyLink, ReplicaStall:
		w.degrade(a, f.Kind, -1)
	case DeadDisk, BrokenCable, SlowDisk, DeadState, BadSector, LostProbes:
		h.breakPart(f.Kind, -1)
	case LibvirtDies, LibvirtHangs:
		if h.proc != nil {
			h.proc.since = w.now // Until now, it could not resume a guest that an earlier process had paused.
		}
	case AskDrain:
		w.undrain()
	}
}

// calm ends all faults: from here on all is to become well.
func (w *World) calm() {
	if w.stable { // A hang has ended early.
		return
	}
	for i := range w.active {
		w.ends(i)
	}
	if w.away > 0 || w.schedule.Outage {
		w.stopWatching()
	}
	w.undrain()
	w.restoreRack()
	if w.away > 0 {
		w.hosts[w.away-1].powerOff()
	}
	if w.schedule.Outage {
		w.beginOutage()
	}
	w.stable, w.healed = true, w.now
	w.net.loss = 0
	if w.say != nil {
		w.tell("CALM", "all faults are over")
	}
}

// asks is the operator, at any host that runs.
func (w *World) asks(f Fault, h *host) bool {
	p, g := h.proc, w.vms[f.VM]
	if p == nil || h.still > 0 || !p.caughtUp {
		return false
	}
	c := core.Command{Domain: domains[f.VM], Cause: "asked by operator"}
	now := p.raft.state.p[f.VM]
	if now != nil {
		c.Generation = now.Generation
	} else if f.Kind.aboutVM() && f.Kind != AskBegin {
		return false
	}
	switch f.Kind {
	case AskManager, AskDismiss:
		p.askManager(f.Kind, h.id)
		return true
	case AskDrain:
		c = core.Command{Kind: core.Drain, Node: &core.Node{Name: h.name}, Cause: c.Cause}
	case AskBegin:
		if now != nil || g.agreed() != nil || g.running != 1 {
			return false
		}
		for _, at := range w.hosts {
			if at.copies[f.VM] != nil && at.hasSettled(f.VM) {
				c.Protection = &core.Protection{Order: core.Order{Domain: c.Domain, UUID: c.Domain, Epoch: w.schedule.VMs[f.VM].Epoch, MaxPause: w.schedule.VMs[f.VM].MaxPause}, Owner: core.Owner{Primary: at.name}}
			}
		}
		if c.Kind = core.Protect; c.Protection == nil {
			return false
		}
	case AskEnd:
		c.Kind = core.Unprotect
	case AskMove, AskMoveNow:
		if now.Phase != core.Protected || now.Backup != p.name && p.table.Status()[now.Backup].State != judge.Alive {
			return false // api/orders.go
		}
		if c.Kind = core.Move; f.Kind == AskMoveNow {
			c.Kind = core.FailOver
		} else if w.schedule.Planned && h.name != now.Primary && h.name != now.Backup {
			c.Kind, c.Backup, c.Planned = core.Seed, h.name, true
		}
	case AskMode:
		c.Kind, c.Mode = core.WantMode, core.Checkpoint
		switch {
		case now.Disks && now.Mode != core.ModeRestart && f.At%2 == 0:
			c.Mode = core.ModeRestart
		case now.Mode != core.Buffer:
			c.Mode = core.Buffer
		}
	case AskUnbuffered:
		p.toggleUnbuffered(*now)
		return true
	case AskLoss:
		c.Kind, c.Options, c.Definition = core.Change, &core.Options{OnLoss: core.OnLossRestart}, "<domain/>"
		if now.OnLoss == core.OnLossRestart {
			c.Options.OnLoss = core.OnLossStop
		}
	}
	w.predict(c)
	p.ask(w.withConsent(c), func(outcome) {})
	return true
}

// hasSettled mirrors hamgr/agent api.go: the host has seen to the end of the guest's
// protection, and what runs there is no copy of a former time.
func (h *host) hasSettled(vm int) bool {
	p := h.proc
	if p == nil || h.still > 0 || !p.agent.listens() {
		return false
	}
	j := p.agent.jobs[vm]
	return uint64(p.agent.seen.index) >= h.w.ledger.newest().s.Ended[domains[vm]].Index && (j == nil || j.over)
}

// undrain is the operator, at any host that runs, about all that are drained.
func (w *World) undrain() {
	if !w.checkEndedPlans() {
		return
	}
	for i, h := range w.hosts {
		if n := w.ledger.newest().s.Nodes[h.name]; n.Drained && w.now >= w.undrained[i] && !w.draining(h.name) {
			w.undrained[i] = w.now + time.Second
			w.operator(core.Command{Kind: core.Undrain, Node: &core.Node{Name: h.name}})
		}
	}
}

// operator asks once, wherever hamgr runs.
func (w *World) operator(c core.Command) {
	for _, h := range w.hosts {
		if h.proc != nil && h.still == 0 {
			h.proc.ask(c, func(outcome) {})
			return
		}
	}
}
