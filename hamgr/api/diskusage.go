package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// diskUsage asks all hosts concurrently, and returns their images and copies by host, with the largest first.
func (s *Server) diskUsage(r *http.Request, _ json.RawMessage) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), unusedDisksTimeout)
	defer cancel()
	st := s.lastKnown()
	byHost := fromHosts(s, st, st.Hosts(), func(host string) ([]apiv1.DiskUsage, error) {
		list, err := s.host(host).DiskUsage(ctx)
		if isCode(err, apiv1.CodeNotFound) {
			list = []apiv1.DiskUsage{{Host: host, Problem: "it runs an older release of hamgr"}}
		} else if err != nil {
			list = []apiv1.DiskUsage{{Host: host, Problem: err.Error()}}
		}
		return list, nil
	})

	all := []apiv1.DiskUsage{}
	for _, host := range st.Hosts() {
		list, asked := byHost[host]
		if !asked {
			list = []apiv1.DiskUsage{{Host: host, Problem: "it is unreachable"}}
		}
		slices.SortStableFunc(list, func(a, b apiv1.DiskUsage) int { return cmp.Compare(b.Bytes, a.Bytes) })
		all = append(all, list...)
	}
	return all, nil
}
