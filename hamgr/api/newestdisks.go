package api

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// disksOf asks a guest's host which disks it runs from. The result is empty if it has none.
func (s *Server) disksOf(ctx context.Context, node string, info apiv1.DomainInfo) (apiv1.GuestDisks, error) {
	if !info.Disks || info.Function {
		return apiv1.GuestDisks{}, nil
	}
	return s.host(node).Disks(ctx, info.Name, nil)
}

// checkNewestDisks refuses outdated disks, unless loseNewer is set.
func checkNewestDisks(g apiv1.GuestDisks, loseNewer bool) error {
	if !g.RunsOlder() || loseNewer {
		return nil
	}
	advice := g.Advice() + ". To continue from the older disks, pass --lose-newer-writes; the newest disks are kept"
	return apiv1.Failure(apiv1.CodeOlderDisks, advice,
		"%s on %s would use outdated disks: %s", g.Domain, g.Node, g.Problem())
}

// newestDisks returns the disks that a guest runs from, if they pass checkNewestDisks.
func (s *Server) newestDisks(
	ctx context.Context, node string, info apiv1.DomainInfo, loseNewer bool,
) (apiv1.GuestDisks, error) {
	g, err := s.disksOf(ctx, node, info)
	if err != nil {
		return g, err
	}
	return g, checkNewestDisks(g, loseNewer)
}

// acceptOlderDisks refuses a guest that was started from outdated disks, unless loseNewer is set. In that case it
// records those disks as the newest.
func (s *Server) acceptOlderDisks(r *http.Request, p core.Protection, loseNewer bool) error {
	if p.Phase == core.Protected || s.stateOf(p.Primary) != alive {
		return nil
	}
	info := apiv1.DomainInfo{Name: p.Domain, Disks: p.Disks}
	disks, err := s.newestDisks(r.Context(), p.Primary, info, loseNewer)
	if err != nil || !disks.RunsOlder() {
		return err
	}
	c := core.Command{
		Kind: core.DisksNewest, Domain: p.Domain, Generation: p.Generation, LeavesNewer: true, Cause: s.byUser(r),
	}
	if err := s.agree(r.Context(), c); err != nil { // This comes first, so that no host deletes the newer disks.
		return err
	}
	_, err = s.host(p.Primary).Disks(r.Context(), p.Domain, &apiv1.DisksRequest{KeepOlder: true})
	return err
}

// continueHistory gives a new protection the timeline of the guest's previous one, if the guest has kept its disks. A
// guest that has been renamed also gets the origins, which core.Apply finds only under the same name.
func continueHistory(st core.State, p *core.Protection, disks apiv1.GuestDisks) {
	same := disks.Whole()
	if name, last := st.LastEnded(p.UUID); name != "" && name != p.Domain {
		// Its host has recorded its disks under the former name, so only hamgr's copies are certain to be the newest.
		onCopies := !slices.ContainsFunc(disks.Disks, func(d apiv1.DiskFile) bool { return !d.Own })
		same = same && onCopies && last.Primary == p.Primary && !last.Lost && last.OlderDisks == ""

		origins := map[string]core.Origin{}
		maps.Copy(origins, last.Origins)
		maps.Copy(origins, p.Origins)
		p.Origins = origins
	}
	p.DisksSince = st.DisksSince(p.UUID, same)
}
