package core

import (
	"fmt"
	"slices"
	"time"
)

// This file says how fit a host is for one guest, given the health of the parts that the guest needs there.

// A part that has recovered is on probation, and no guest is sent to it to escape another fault.
const (
	// probation covers the ports of a rebooted switch, which come back one after the other.
	probation = 15 * time.Second
	// returnProbation applies to the guests that the failure has disrupted, so that none moves back and forth.
	returnProbation = time.Minute
	// Each failure within returnProbation doubles both periods, up to maxProbationDoublings times.
	maxProbationDoublings = 4
)

// scaled returns a probation period, extended for the part's relapses.
func (r PartRecord) scaled(period time.Duration) time.Duration {
	return period << min(r.Relapses, maxProbationDoublings)
}

// ProbationEnds returns the time from which hamgr trusts a recovered part with the guest again.
func (r PartRecord) ProbationEnds(guest string) time.Time {
	if slices.Contains(r.Disrupted, guest) {
		return r.Recovered.Add(r.scaled(returnProbation))
	}
	return r.Recovered.Add(r.scaled(probation))
}

func (r PartRecord) onProbation(guest string, now time.Time) bool {
	return within(r.ProbationEnds(guest).Sub(r.Recovered), r.Recovered, now)
}

// common reports whether the part is a host's access to something that the other hosts use too.
func (p Part) common() bool { return p.Kind == NetworkPart || p.Shared }

// harm ranks what the failure of a part does to a guest that runs on it.
type harm int

const (
	unharmed    harm = iota
	endangered       // it runs, but its host's daemon could not start again
	cutOff           // it runs, but some clients cannot reach it
	withoutDisk      // its data is at risk
)

func (k PartKind) harm() harm {
	switch k {
	case StoragePart:
		return withoutDisk
	case NetworkPart:
		return cutOff
	}
	return endangered
}

func (p Part) harm() harm {
	if p.Health != HealthFailed {
		return unharmed
	}
	return p.Kind.harm()
}

// needsPart reports whether the guest or its replica depends on a part of a host, or would do so if it were placed there.
func (s State) needsPart(p Protection, host string, part Part) bool {
	switch {
	case p.Function: // A network function has no disks, and cannot be moved like a guest.
		return false
	case part.Kind == StatePart:
		return true
	case host == p.Primary:
		return slices.Contains(part.Guests, p.Domain)
	case host == p.Backup && slices.Contains(part.Replicas, p.Domain):
		return true
	case part.Confined:
		return false
	case slices.Contains(part.Pools, ""): // Every copy has at least its metadata in disk_dir.
		return p.Disks
	case part.Shared && p.CopyShared: // The guest leaves the share behind.
		return false
	}
	return part.common() && s.usedBy(p.Domain, part)
}

// usedBy reports whether any host knows that the guest uses a network or a share. Just after a move, only the previous
// host does.
func (s State) usedBy(guest string, part Part) bool {
	for host := range s.Parts {
		r, _ := s.record(host, part)
		leftIt := r.Health == HealthFailed && slices.Contains(r.Disrupted, guest)
		if leftIt || slices.Contains(r.Guests, guest) || slices.Contains(r.Replicas, guest) {
			return true
		}
	}
	return false
}

// record returns a host's record of the part with the same kind and name.
func (s State) record(host string, part Part) (PartRecord, bool) {
	i, known := slices.BinarySearchFunc(s.Parts[host], part, PartRecord.Compare)
	if !known {
		return PartRecord{}, false
	}
	return s.Parts[host][i], true
}

// FailedPart returns the failed part of a host that harms the guest most, or would do so if the guest ran there.
func (s State) FailedPart(p Protection, host string) (worst PartRecord, failed bool) {
	for _, r := range s.Parts[host] {
		if r.harm() > worst.harm() && s.needsPart(p, host, r.Part) {
			worst, failed = r, true
		}
	}
	return worst, failed
}

// FailedStorage returns the failed storage under the guest's disks on a host. Those disks must be neither booted nor
// copied while another host has a good copy.
func (s State) FailedStorage(p Protection, host string) (PartRecord, bool) {
	worst, _ := s.FailedPart(p, host)
	return worst, worst.harm() == withoutDisk
}

// HasSoundReplica reports whether the guest has a replica whose storage is not known to have failed.
func (s State) HasSoundReplica(p Protection) bool {
	_, failed := s.FailedStorage(p, p.Backup)
	return p.Phase == Protected && !s.replicaGone(p) && !failed
}

// StoresLog reports whether a node can write to its Raft log, as far as the cluster knows. A manager that cannot do so
// does not count towards the quorum.
func (s State) StoresLog(node string) bool {
	return !slices.ContainsFunc(s.Parts[node], func(r PartRecord) bool { return r.Kind == StatePart && r.Health.Faulty() })
}

// storageStalls reports whether requests to the guest's own disks are waiting, as they do before a disk counts as failed.
func (s State) storageStalls(p Protection) bool {
	return slices.ContainsFunc(s.Parts[p.Primary], func(r PartRecord) bool {
		return r.Health == HealthStalled && slices.Contains(r.Guests, p.Domain)
	})
}

// unprovenPart returns a network or share of the guest whose condition is known on its primary, but not on another host.
// It ignores parts whose failure would do less harm than atLeast.
func (s State) unprovenPart(p Protection, host string, atLeast harm) (Part, bool) {
	for _, here := range s.Parts[p.Primary] {
		matters := here.common() && here.Health.known() && here.Kind.harm() >= atLeast
		if !matters || !s.needsPart(p, host, here.Part) {
			continue
		}
		if there, _ := s.record(host, here.Part); !there.Health.known() {
			return here.Part, true
		}
	}
	return Part{}, false
}

// whyNoBetter says why a host is not known to be a better place for the guest than one with the given fault. It returns
// "" if the host is better.
func (s State) whyNoBetter(p Protection, host string, fault Part, now time.Time) string {
	deadDisk := fault.harm() == withoutDisk && !fault.Shared // Any disk that is not known to be faulty is better.
	if part, unproven := s.unprovenPart(p, host, fault.harm()); unproven && !deadDisk {
		return fmt.Sprintf("the %s %s is not known to work on %s", part.Kind, part.Name, host)
	}

	for _, r := range s.Parts[host] {
		switch {
		case r.Kind.harm() < fault.harm() || !s.needsPart(p, host, r.Part):
		case r.Health == HealthFailed || r.Health == HealthStalled:
			return r.Describe(host)
		case r.onProbation(p.Domain, now) && !deadDisk:
			return fmt.Sprintf("the %s %s on %s has failed recently, and is not trusted until %s, "+
				"unless you run hamgr undrain %[3]s", r.Kind, r.Name, host, moment(r.ProbationEnds(p.Domain)))
		}
	}
	return ""
}

// handicap ranks the hosts that could take a guest's replica by the health of their parts. The lowest is the best.
func (s State) handicap(p Protection, host string, now time.Time) int {
	if worst, failed := s.FailedPart(p, host); failed {
		return 2 + int(worst.harm())
	}
	// A guest on a failed part needs its replica where it could go.
	if fault, failed := s.FailedPart(p, p.Primary); failed && s.whyNoBetter(p, host, fault.Part, now) != "" {
		return 2
	}

	wanted := func(pool string) bool {
		_, inPool := p.Pools[pool]
		return inPool || pool == "" && p.Disks
	}
	for _, r := range s.Parts[host] {
		doubtful := r.Health.Faulty() || r.onProbation(p.Domain, now)
		if doubtful && (slices.ContainsFunc(r.Pools, wanted) || s.needsPart(p, host, r.Part)) {
			return 1
		}
	}
	return 0
}
