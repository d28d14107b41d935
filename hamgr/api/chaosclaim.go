package api

import (
	"net/http"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// claimLease is how long a claim lasts unless it is renewed.
const claimLease = 30 * time.Second

// claim records which chaos campaign has reserved this host.
type claim struct {
	mu            sync.Mutex // guards what follows
	campaign, who string
	until         time.Time
}

// take acquires, renews or releases the claim for the user who. It fails while another campaign holds the claim.
func (c *claim) take(q apiv1.ChaosClaim, who string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.until) && c.campaign != q.Campaign {
		return apiv1.Failure(apiv1.CodeConflict, "wait until it finishes, or for 30 seconds if it was killed",
			"another hamgr chaos campaign is running, started by %s", c.who)
	}
	c.campaign, c.who, c.until = q.Campaign, who, time.Now().Add(claimLease)
	if q.Over {
		c.until = time.Time{}
	}
	return nil
}

func (s *Server) claimChaos(r *http.Request, q apiv1.ChaosClaim) (any, error) {
	if q.Campaign == "" {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "a campaign needs a name")
	}
	if err := s.claim.take(q, s.user(r)); err != nil {
		return nil, err
	}
	return s.chaos(r, nil)
}
