package serve

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// expiryInterval is the time between two checks of the certificates when the state does not change.
	expiryInterval = 10 * time.Minute
	// expiriesListed is how many users a warning names.
	expiriesListed = 5
)

// watchExpiry reports certificates that expire soon as a problem of this node, which raises an alarm.
func (n *Node) watchExpiry(ctx context.Context) error {
	reported := ""
	for range wait.Changes(ctx, n.cluster.Watch, expiryInterval) {
		if problem := expiryProblem(n.Endpoint.Identity, n.State(), time.Now()); problem != reported {
			reported = problem
			n.report("certificates", problem)
		}
	}
	return nil
}

// expiryProblem describes the certificates that a node warns about. Each node watches its own certificate. Only the
// first manager watches those of the users, so that each is reported once.
func expiryProblem(self *identity.Identity, s core.State, now time.Time) string {
	var problems []string
	if text := identity.ExpiryWarning("this node's certificate", self.Expires, now); text != "" {
		problems = append(problems, text+": replace the cluster's CA, as docs/security.md describes")
	}
	if voters := s.Voters(); len(voters) == 0 || voters[0] != self.Name {
		return strings.Join(problems, "; ")
	}

	expiries := s.UserExpiries()
	var users []string
	for _, id := range slices.Sorted(maps.Keys(expiries)) {
		_, name, _ := strings.Cut(id, "/")
		if text := identity.ExpiryWarning("the client certificate of "+name, expiries[id], now); text != "" {
			users = append(users, text)
		}
	}

	if len(users) > expiriesListed {
		users = append(users[:expiriesListed], "hamgr user list shows more")
	}
	if len(users) > 0 {
		problems = append(problems, strings.Join(users, ", ")+": run hamgr user create again, or hamgr user remove")
	}
	return strings.Join(problems, "; ")
}
