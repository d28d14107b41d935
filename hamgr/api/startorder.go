package api

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

const (
	maxAfter      = 32
	maxAfterLimit = 24 * time.Hour
)

// checkAfter is for a start order that somebody gives now. A dependency that loses its protection later is not waited for.
func checkAfter(st core.State, p core.Protection) error {
	if len(p.After) > maxAfter {
		return Failure(CodeBadRequest, "let some of them start after each other", "%s would start after %d guests; %d are possible", p.Domain, len(p.After), maxAfter)
	}
	if err := st.CheckStartOrder(p); err != nil {
		return Failure(CodeBadRequest, "take one of these back with hamgr protect GUEST --after ''", "%v", err)
	}
	for _, name := range p.After {
		if other, protected := st.Protections[name]; !protected || other.Function {
			return Failure(CodeNotFound, "run hamgr protect "+shell.Arg(name)+" first", "%s cannot start after %.80q, which is no protected guest", p.Domain, name)
		}
	}
	return nil
}

func checkAfterLimit(limit time.Duration) error {
	if limit != 0 && (limit < time.Second || limit > maxAfterLimit) {
		return Failure(CodeBadRequest, "5m is usual", "a guest that waits %v for others; it must be from 1s to %v", limit, maxAfterLimit)
	}
	return nil
}

// checkPrefer is likewise for a preferred host.
func checkPrefer(st core.State, host string) error {
	if n, known := st.Nodes[host]; host != "" && !known {
		return unknownNode(host)
	} else if n.Witness {
		return Failure(CodeConflict, "choose a host", "%s is a witness, and takes no guests", host)
	}
	return nil
}
