package problem

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// withSingleCopy adds to the problems of a guest that it is off and has only one copy. That includes the failure of its
// new copy. A failure beside a complete replica only delays planned work, and stays a problem of its own.
func withSingleCopy(list []Problem, s core.State, p core.Protection, f Facts) []Problem {
	if p.Phase != core.Off || !p.Disks {
		return list
	}
	cause, only := whySingleCopy(s, p, f), p.Primary
	if fault, failed := s.FailedStorage(p, p.Primary); failed {
		cause, only = strings.TrimSuffix(fault.Describe(p.Primary)+"; "+cause, "; "), cmp.Or(s.SecondCopy(p), only)
	}
	if cause == "" {
		return list
	}
	list = slices.DeleteFunc(list, func(other Problem) bool { return other.Kind == SeedFailed })
	if p.Transfer.Problem != "" {
		cause += "; " + p.Transfer.Failure()
	} else if p.Transfer.Host != "" {
		cause += "; its disks are being copied to " + p.Transfer.Host
	}
	headline := p.Domain + " is off, and would not survive a failure of " + only
	return append(list, SingleCopy.with(details{guest: p.Domain, host: p.Primary, headline: headline, cause: cause}))
}

// whySingleCopy returns "" if a guest that is off has a second copy, or needs none yet.
func whySingleCopy(s core.State, p core.Protection, f Facts) string {
	justStopped := f.Now.Sub(p.Since) < core.OffSettleTime && p.Transfer.Host == "" // Its last writes may be on their way.
	_, isMember := s.Nodes[p.Spare.Node]
	switch second := s.SecondCopy(p); {
	case justStopped:
		return ""
	case second != "" && f.Down[second] != "" && s.Nodes[second].Usable(): // Otherwise it is down on purpose.
		return "its replica is on " + second + ", which is " + f.Down[second]
	case second != "":
		return ""
	case isMember:
		return "its replica on " + p.Spare.Node + " is not up to date, or cannot be read"
	}
	return "no other host has its disks"
}
