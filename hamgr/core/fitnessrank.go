package core

import (
	"fmt"
	"slices"
	"time"
)

// unprovenPart returns a network or share of the guest whose condition is known on its primary, but not on another
// host. It ignores parts whose failure would do less harm than atLeast.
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

// WhyNotMoveTo names the failed part that rules out a planned move to a host, or returns "". Either the guest would be
// worse off there, or the move would replace its replica by a copy of a failed disk.
func (s State) WhyNotMoveTo(p Protection, host string) string {
	here, _ := s.FailedPart(p, p.Primary)
	there, _ := s.FailedPart(p, host)
	switch {
	case there.harm() > here.harm():
		return there.Describe(host)
	case here.harm() == withoutDisk && host != p.Backup:
		return here.Describe(p.Primary)
	}
	return ""
}
