package api

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

const (
	maxAfter      = 32             // the most dependencies of one guest
	maxAfterLimit = 24 * time.Hour // the longest wait for them
)

// checkAfter validates the dependencies that a user sets for a guest. They must be protected now. If one is unprotected
// later, the guest no longer waits for it.
func checkAfter(st core.State, p core.Protection) error {
	if len(p.After) > maxAfter {
		return apiv1.Failure(apiv1.CodeBadRequest,
			"chain the dependencies, so that some of these guests start after each other",
			"%s cannot start after %d guests: the limit is %d", p.Domain, len(p.After), maxAfter)
	}
	if err := st.CheckStartOrder(p); err != nil {
		return apiv1.Failure(apiv1.CodeBadRequest, "clear one of the dependencies with hamgr protect GUEST --after ''",
			"%v", err)
	}
	for _, name := range p.After {
		if other, protected := st.Protections[name]; !protected || other.Function {
			return apiv1.Failure(apiv1.CodeNotFound, "run hamgr protect "+shell.Arg(name)+" first",
				"%s cannot start after %.80q, which is not a protected guest", p.Domain, name)
		}
	}
	return nil
}

// checkAfterLimit validates how long a guest waits for its dependencies. Zero selects the default.
func checkAfterLimit(limit time.Duration) error {
	if limit != 0 && (limit < time.Second || limit > maxAfterLimit) {
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 5m",
			"invalid after-timeout %v: it must be between 1s and %v", limit, maxAfterLimit)
	}
	return nil
}
