package scale

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// maxWatchSeconds is the longest time for which an idle flow may count as in use.
const maxWatchSeconds = 24 * 60 * 60

// groupName matches names that are easy to type, and cannot be mistaken for flags.
var groupName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// create creates a scale group. It checks everything that it can before any guest is started.
func (s server) create(r *http.Request, q apiv1.ScaleCreateRequest) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), checksTimeout)
	defer cancel()
	st := s.State()
	g := core.ScaleGroup{
		Name: q.Group, ScaleOptions: core.ScaleOptions{ClientSide: q.ClientSide, Least: q.Least, Most: q.Most},
	}
	watch := *cmp.Or(q.WatchSeconds, new(apiv1.DefaultScaleWatch))
	g.Watch = time.Duration(watch) * time.Second
	switch {
	case watch < 1 || watch > maxWatchSeconds:
		return nil, apiv1.Failure(apiv1.CodeBadRequest,
			"the default is 5m, because Linux tracks an idle UDP flow for 2 minutes",
			"invalid watch time of %d s: it must be between 1 second and 1 day", watch)
	case !groupName.MatchString(q.Group):
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "use letters and digits, with . _ or - between them",
			"%q is not a valid name for a scale group", q.Group)
	case len(q.Members) < 2 || len(q.Members) > core.ScaleMembersMost:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "list the active guest first, then its clones",
			"a scale group needs 2 to %d members, got %d", core.ScaleMembersMost, len(q.Members))
	case st.ScaleGroups[q.Group].Name != "":
		return nil, apiv1.Failure(apiv1.CodeConflict, "run hamgr scale status "+shell.Arg(q.Group)+" to see it",
			"scale group %s already exists", q.Group)
	}
	for _, name := range slices.Sorted(maps.Keys(q.Own)) {
		if !slices.Contains(q.Members, name) {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "use the name of a member",
				"own addresses were given for %s, which is not a member of %s", name, q.Group)
		}
	}
	var cards [][]core.NetworkCard
	for i, name := range q.Members {
		m, its, err := s.findMember(ctx, st, name, i == 0)
		if err != nil {
			return nil, err
		}
		if m.Own, err = ownAddresses(name, q.Own[name]); err != nil {
			return nil, err
		}
		g.Members, cards = append(g.Members, m), append(cards, its)
	}
	if err := checkInterfaces(g, cards); err != nil {
		return nil, err
	}
	return s.statusUnless(g.Name, s.Agree(ctx, core.Command{
		Kind: core.ScaleCreate, Domain: g.Name, Cause: s.ByUser(r), Scale: &core.ScaleStep{Group: &g},
	}))
}

func ownAddresses(name string, list []string) (out []string, err error) {
	for _, text := range list {
		a, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "use an address such as 192.0.2.7 or 2001:db8::7",
				"%q is not a valid address for %s", text, name)
		}
		out = append(out, a.String())
	}
	return out, nil
}

// checksTimeout limits all the queries to hosts before a group is created.
const checksTimeout = 15 * time.Second
