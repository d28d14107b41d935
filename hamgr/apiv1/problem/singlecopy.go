package problem

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// withSingleCopy adds to the problems of a guest that it is off and has at most one usable copy. That includes the
// failure of its new copy. A failure beside a complete replica only delays planned work, and stays a problem of its own.
func withSingleCopy(list []Problem, s core.State, p core.Protection, f Facts) []Problem {
	if p.Phase != core.Off || !p.Disks {
		return list
	}
	own, advice := whyOwnDisksUnusable(s, p, f)
	replica := whyReplicaUnusable(s, p, f)
	d := details{guest: p.Domain, host: p.Primary, cause: strings.Trim(own+"; "+replica, "; ")}
	switch {
	case d.cause == "" && p.Edited:
		d.headline = p.Domain + " is off, and its latest settings are only on " + p.Primary
		d.cause = "its replica on " + p.Spare.Node + " lacks an edit of its definition, UEFI variables or TPM state"
	case d.cause == "":
		return list
	case own == "":
		d.headline = p.Domain + " is off, and would not survive a failure of " + p.Primary
	case replica == "":
		d.headline = p.Domain + " is off, and would not survive a failure of " + p.Spare.Node
	default:
		d.headline = p.Domain + " is off, and no complete copy of its disks is available"
	}
	if p.Transfer.Problem != "" {
		d.cause += "; " + p.Transfer.Failure()
	} else if p.Transfer.Host != "" && own == "" {
		d.cause += "; its disks are being copied to " + p.Transfer.Host
	}

	found := SingleCopy.with(d)
	found.Advice = cmp.Or(advice, found.Advice)
	if own == "" && p.SendsFinalWrites(f.Now) && f.Down[p.Spare.Node] == "" {
		d.headline, d.cause = p.Domain+" has shut down", "its last writes are being sent to "+p.Spare.Node
		found = SingleCopy.with(d).advising("")
		found.Routine, found.Advisory, found.Degrades = true, true, false
	}
	return append(slices.DeleteFunc(list, func(other Problem) bool { return other.Kind == SeedFailed }), found)
}

// whyOwnDisksUnusable returns "" unless the disks on the host of a guest that is off are lost or out of reach. The advice
// may be empty.
func whyOwnDisksUnusable(s core.State, p core.Protection, f Facts) (cause, advice string) {
	host := s.Nodes[p.Primary]
	planned := (MayBeDown(host) || host.Leaving) && !f.Gone[p.Primary]
	switch fault, failed := s.FailedStorage(p, p.Primary); {
	case f.Down[p.Primary] == "unreachable" && !planned:
		cause, advice = "its host "+p.Primary+" is unreachable", "bring "+p.Primary+" back"
		if s.SecondCopy(p) != "" && f.Down[p.Spare.Node] == "" {
			advice += ", or power it off and " + p.OffAdvice()
		}
		return cause, advice
	case failed:
		return fault.Describe(p.Primary), ""
	case p.MissingImage != "":
		return p.DescribeMissingImage(), p.MissingImageAdvice()
	}
	return "", ""
}

// whyReplicaUnusable returns "" if a guest that is off has a second copy.
func whyReplicaUnusable(s core.State, p core.Protection, f Facts) string {
	_, isMember := s.Nodes[p.Spare.Node]
	switch second := s.SecondCopy(p); {
	case second != "" && f.Down[second] != "" && s.Nodes[second].Usable(): // Otherwise it is down on purpose.
		return "its replica is on " + second + ", which is " + f.Down[second]
	case second != "":
		return ""
	case isMember:
		return "its replica on " + p.Spare.Node + " is not up to date, or cannot be read"
	}
	return "no other host has its disks"
}
