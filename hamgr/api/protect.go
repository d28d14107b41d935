package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// preflightTimeout limits all the checks of one request. Probing a QEMU may take 10 s of it.
const preflightTimeout = 15 * time.Second

// protect handles a request to protect a guest. It runs on the leader, and changes nothing until the guest has passed
// admission. It then commits the protection with its backup host, and returns. The two hosts start the initial sync when
// they see that commit.
func (s *Server) protect(r *http.Request, q apiv1.ProtectRequest) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), preflightTimeout)
	defer cancel()
	st, err := s.caughtUp(ctx)
	if err != nil {
		return nil, err
	}
	if old := st.Protections[q.Domain]; old.WasOff { // It is still protected from before a shutdown.
		return s.protectAgain(r, q, old)
	}
	a, err := s.admit(ctx, st, q)
	if err != nil {
		return nil, err
	}
	shortages := core.NewShortages(st, s.View(), a.p)
	if r.URL.Query().Has("keep-room") {
		if err := s.checkCapacity(ctx, st, a.p, shortages); err != nil {
			return nil, err
		}
	}

	c := core.Command{Kind: core.Protect, Domain: q.Domain, Protection: &a.p, Cause: s.byUser(r)}
	if a.p.OnLoss == core.OnLossRestart { // The cluster needs the definition to boot the guest elsewhere.
		if c.Definition, err = s.host(a.p.Primary).Definition(ctx, q.Domain); err != nil {
			return nil, err
		}
	}
	if a.disks.RunsOlder() { // The user has accepted that, so the host must stop reporting it.
		if _, err := s.host(a.p.Primary).Disks(ctx, q.Domain, &apiv1.DisksRequest{KeepOlder: true}); err != nil {
			return nil, err
		}
	}

	if err := s.agree(ctx, c); err != nil {
		return nil, err
	}
	agreed := s.Cluster.State()
	warnings := slices.Concat(texts(s.futureLimits(agreed, q.Domain)), texts(shortages), a.warnings().Texts(),
		a.ofRestore.Texts())
	return apiv1.Protected{
		Protection: agreed.Protections[q.Domain], Warning: strings.Join(warnings, "; "), Differences: a.differences(ctx),
		Restored: a.info.Restored != nil && len(q.Explicit) < len(apiv1.AllOptions()),
	}, nil
}

func texts[T fmt.Stringer](values []T) (list []string) {
	for _, value := range values {
		list = append(list, value.String())
	}
	return list
}

// futureLimits returns the single failures that a guest will not survive, even once its initial sync is complete.
func (s *Server) futureLimits(st core.State, domain string) []core.Limit {
	p := st.Protections[domain]
	if p.Phase == core.Off {
		return nil
	}
	p.Phase = core.Protected
	st.Protections = map[string]core.Protection{domain: p}
	return slices.DeleteFunc(core.Limits(st, s.View()), func(l core.Limit) bool { return len(l.Guests) == 0 })
}
