package apiv1

import (
	"cmp"

	"github.com/hamgr/hamgr/internal/shell"
)

// Guest is the status of a protected guest, in a form that a request can wait on.
type Guest struct {
	ProtectionStatus
	AsOf `json:"as_of"` // changes with the protection, and when checkpointing starts or stops
}

// GuestOf adds the AsOf stamp to a guest's status.
func GuestOf(p ProtectionStatus) Guest {
	stats := cmp.Or(p.Stats, &Stats{})
	return Guest{p, digest(p.Protection, p.Stats != nil, stats.Session, stats.BlockedPort != "", stats.AwaitsFlush,
		p.seedStep())}
}

// Guest returns the status of a protected guest, or an error that explains why there is none.
func (s Status) Guest(domain string) (ProtectionStatus, error) {
	if err := s.Known(); err != nil {
		return ProtectionStatus{}, err
	}
	if p := s.LastKnown(domain); p.Domain != "" {
		return p, nil
	}

	for _, o := range s.OlderDisks {
		if o.Domain == domain {
			err := NotProtected(domain, "")
			err.Message += ", and " + o.Problem
			return ProtectionStatus{}, err
		}
	}

	for _, u := range s.Unprotected {
		if u.Domain == domain {
			return ProtectionStatus{}, Failure(CodeNotFound, "", "%s", u)
		}
	}

	var names []string
	for _, p := range s.Protections {
		names = append(names, p.Domain)
	}
	advice := "run hamgr protect " + shell.Arg(domain) + " to protect it, or hamgr status --all to list all guests"
	advice = cmp.Or(DidYouMean(domain, names), advice)
	return ProtectionStatus{}, NotProtected(domain, advice)
}
