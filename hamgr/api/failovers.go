package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// failovers merges the hosts' records of a guest's failovers with those in the cluster's events. A host's record takes
// precedence, because it has more detail and is kept longer.
func (s *Server) failovers(r *http.Request, _ json.RawMessage) (any, error) {
	name, st := r.PathValue("domain"), s.lastKnown()
	byHost := fromHosts(s, st, st.Hosts(), func(host string) ([]apiv1.Failover, error) {
		return s.host(host).Failovers(name)
	})
	kept := []apiv1.Failover{}
	for _, list := range byHost {
		kept = append(kept, list...)
	}
	kept = append(kept, apiv1.Failovers(st.History(), name)...)
	for i := range kept {
		kept[i].Assess()
	}
	slices.SortStableFunc(kept, func(a, b apiv1.Failover) int { return cmp.Compare(a.Generation, b.Generation) })
	return slices.CompactFunc(kept, func(a, b apiv1.Failover) bool { return a.Generation == b.Generation }), nil
}
