package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file models the failing parts of hosts, and the hosts' reports about them. The leader's reaction is real. A dead
// disk is only reported: the lab's tests cover what QEMU and the guest make of its errors.

// partsEvery is the number of seeds among which one draws a schedule with failing parts.
const partsEvery = 50

// partFaults are the faults that break one part of a host.
var partFaults = []FaultKind{DeadDisk, BrokenCable}

// condition is the true state of a disk or a cable.
type condition struct {
	faults   int
	failedAt time.Duration // when its last fault began; zero if it never had one
	fixedAt  time.Duration
}

func (h *host) part(k FaultKind) *condition {
	if k == DeadDisk {
		return &h.guestDisk
	}
	return &h.cable
}

// drawParts draws failed parts, flapping cables or a rebooting switch. A third of the schedules add other faults.
func drawParts(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x7061727473))
	s := Schedule{Seed: seed, Parts: true, Hosts: 3 + r.IntN(2), Managers: 3, Latency: 100 * time.Microsecond}
	s.drawVMs(r)
	upTo := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
	add := func(k FaultKind, host Target, at, length time.Duration) {
		s.Faults = append(s.Faults, Fault{Kind: k, Target: host, At: warmUp + at, For: length})
		s.Calm = max(s.Calm, warmUp+at+length+2*time.Second)
	}

	switch r.IntN(5) {
	case 0: // The switch reboots.
		for host := range s.Hosts {
			add(BrokenCable, Target(host), upTo(time.Second), 8*time.Second+upTo(6*time.Second))
		}
	case 1: // All cables flap, each at its own pace.
		for host := range s.Hosts {
			for at := upTo(20 * time.Second); at < 40*time.Second; at += 10*time.Second + upTo(20*time.Second) {
				add(BrokenCable, Target(host), at, time.Second+upTo(9*time.Second))
			}
		}
	default:
		for range 1 + r.IntN(2) {
			add(partFaults[r.IntN(len(partFaults))], s.drawTarget(r), upTo(5*time.Second), rescueLimit+2*time.Second)
		}
	}

	if r.IntN(3) == 0 {
		for range 1 + r.IntN(3) {
			s.Faults = append(s.Faults, s.drawFault(r, warmUp+upTo(10*time.Second)))
		}
	}
	slices.SortStableFunc(s.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return s
}

// breakPart starts a fault if by is 1, and ends it if by is -1.
func (h *host) breakPart(k FaultKind, by int) {
	p := h.part(k)
	if p.faults == 0 {
		p.failedAt = h.w.now
	}
	p.faults += by
	if p.faults == 0 {
		p.fixedAt = h.w.now
	}
	if k == BrokenCable {
		h.dark += by
	}
}

// reportParts reports the parts whose record in the cluster's state is outdated, as hamgr/internal/health does.
func (p *process) reportParts() {
	if !p.w.schedule.Parts {
		return
	}
	for _, k := range partFaults {
		report := p.examine(k)
		recorded := func(r core.PartRecord) bool {
			return r.Compare(report) == 0 && r.Health == report.Health && slices.Equal(r.Guests, report.Guests)
		}
		if !slices.ContainsFunc(p.raft.state.s.Parts[p.name], recorded) {
			p.ask(report.Report(p.name), func(outcome) {})
		}
	}
}

// examine returns what a worker finds when it probes a part.
func (p *process) examine(k FaultKind) core.Part {
	report := core.Part{Kind: core.NetworkPart, Name: "br0", Health: core.HealthOK}
	if k == DeadDisk {
		report.Kind, report.Name, report.Pools = core.StoragePart, "/srv", []string{""}
	}
	for _, o := range p.raft.state.p {
		if o != nil && o.Primary == p.name {
			report.Guests = append(report.Guests, o.Domain)
		}
	}

	overlooked := p.w.mutant == PartsUnreported || p.w.mutant == IdlePartsUnreported && len(report.Guests) == 0
	if p.part(k).faults > 0 && !overlooked {
		report.Health = core.HealthFailed
	}
	return report
}
