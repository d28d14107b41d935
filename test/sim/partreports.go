package sim

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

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
