package sim

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file models the failing parts of hosts, and the hosts' reports about them. The leader's reaction is real. A dead
// disk is only reported: the lab's tests cover what QEMU and the guest make of its errors.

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
