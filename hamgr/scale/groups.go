package scale

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// order changes the set of active members. Without a list or a count, only the visible member stays active.
func (s server) order(r *http.Request, q apiv1.ScaleRequest) (any, error) {
	g, err := s.groupOf(r)
	if err != nil {
		return nil, err
	}
	c := core.Command{
		Kind: core.ScaleOrder, Domain: g.Name, Generation: g.Version, Cause: s.ByUser(r),
		Scale: &core.ScaleStep{Replacing: q.Replace},
	}
	switch {
	case q.DeadlineSeconds < 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "use a duration such as 4h",
			"the deadline is %d s in the past", -q.DeadlineSeconds)
	case q.More != 0: // the cluster chooses the member, as it does for autoscaling
		c.Kind = map[int]core.Kind{1: core.ScaleGrow, -1: core.ScaleShrink}[q.More]
		if c.Kind == "" || len(q.Serve) > 0 || q.Replace {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "use 1 or -1, without a list of members",
				"cannot change the number of members by %d in this request", q.More)
		}
		return s.statusUnless(g.Name, s.Agree(r.Context(), c))
	case q.DeadlineSeconds > 0:
		c.Scale.Deadline = time.Now().Add(time.Duration(q.DeadlineSeconds) * time.Second)
	}
	for _, name := range q.Serve {
		i := slices.IndexFunc(g.Members, func(m core.ScaleMember) bool { return m.Domain == name })
		if i < 0 {
			return nil, apiv1.Failure(apiv1.CodeNotFound,
				"run hamgr scale status "+shell.Arg(g.Name)+" to list the members",
				"%s is not a member of %s", name, g.Name)
		}
		c.Scale.Serve = append(c.Scale.Serve, i)
	}
	if len(c.Scale.Serve) == 0 {
		c.Scale.Serve = []int{g.Heard}
	}
	return s.statusUnless(g.Name, s.Agree(r.Context(), c))
}

func (s server) remove(r *http.Request, _ json.RawMessage) (any, error) {
	g, err := s.groupOf(r)
	if err != nil {
		return nil, err
	}
	return g, s.Agree(r.Context(), core.Command{
		Kind: core.ScaleRemove, Domain: g.Name, Cause: s.ByUser(r), Scale: &core.ScaleStep{},
	})
}

func (s server) groupOf(r *http.Request) (core.ScaleGroup, error) {
	name := r.PathValue("group")
	g, ok := s.State().ScaleGroups[name]
	if !ok {
		return g, apiv1.Failure(apiv1.CodeNotFound, "see hamgr scale status", "scale group %s does not exist", name)
	}
	return g, nil
}
