// Package scale is the API for scale groups, which are sets of guests that serve one network function together. It runs
// on every node, including those without libvirt, and has no goroutines.
//
// Package members does the work on the members' hosts. hamgr/core decides which members are active, bufferqdisc/steer
// distributes the flows, and hamgr/switches programs switches.
package scale

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/addon"
	"github.com/hamgr/hamgr/internal/shell"
)

// checksTimeout limits all the queries to hosts before a group is created.
const checksTimeout = 15 * time.Second

// AddOn adds scale groups to the API. It implements addon.AddOn.
type AddOn struct{}

// Where does nothing, because members are ordinary guests, which the API finds itself.
func (AddOn) Where(core.State, string, []addon.Found) (*addon.Found, error) { return nil, nil }

// Order does nothing, because members are protected like any other guest.
func (AddOn) Order(apiv1.ProtectRequest, apiv1.DomainInfo, *core.Protection) error { return nil }

// Routes registers the routes for scale groups.
func (AddOn) Routes(a addon.Server, add func(string, apiv1.Role, http.Handler, string)) {
	s := server{a}
	add("GET /v1/scale-groups", apiv1.Viewer, s.Answer(s.list),
		"[]ScaleGroup: List the scale groups with their statistics.")
	add("GET /v1/scale-groups/{group}", apiv1.Viewer, s.Answer(s.get), "ScaleGroup: Get a scale group.")
	add("POST /v1/scale-groups", apiv1.Operator, s.OnLeader(addon.Taking(s.create)),
		"ScaleCreateRequest -> ScaleGroup: Create a scale group. Its members start in the background.")
	add("PATCH /v1/scale-groups/{group}", apiv1.Operator, s.OnLeader(addon.Taking(s.order)),
		"ScaleRequest -> ScaleGroup: Start a change to a scale group.")
	add("DELETE /v1/scale-groups/{group}", apiv1.Operator, s.OnLeader(s.remove),
		"core.ScaleGroup: Delete a scale group. Its last member keeps running.")
}

type server struct{ addon.Server }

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
