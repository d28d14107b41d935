package api

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// chaosLimit is for what a host says of itself, and for the start of a failure.
const chaosLimit = 10 * time.Second

// doer is what does the failures of the catalogue to this host.
type doer struct {
	begin func(ctx context.Context, f catalogue.Fault, s catalogue.Site, lasts time.Duration) error
	now   func(ctx context.Context) (catalogue.State, error)
}

// thisHost does them in earnest.
var thisHost = doer{begin: func(ctx context.Context, f catalogue.Fault, s catalogue.Site, lasts time.Duration) error {
	return f.Begin(ctx, s, lasts)
}, now: catalogue.Now}

// claimLasts is for how long a claim counts that is not made again.
const claimLasts = 30 * time.Second

// claim is whose failures this host does.
type claim struct {
	mu            sync.Mutex // guards what follows
	campaign, who string
	until         time.Time
}

// take refuses everybody but the first, until that is over.
func (c *claim) take(q apiv1.ChaosClaim, who string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.until) && c.campaign != q.Campaign {
		return apiv1.Failure(apiv1.CodeConflict, "wait until it finishes, or for 30 seconds if it was killed", "another hamgr chaos campaign is running, started by %s", c.who)
	}
	if c.campaign, c.who, c.until = q.Campaign, who, time.Now().Add(claimLasts); q.Over {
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

// atNode has a node answer for itself: this one, or the one to which the request is sent on.
func (s *Server) atNode(h handler) http.HandlerFunc {
	return answer(func(r *http.Request, in json.RawMessage) (any, error) {
		name := r.PathValue("node")
		ctx, cancel := context.WithTimeout(r.Context(), chaosLimit)
		defer cancel()
		if name == s.Node {
			return h(r.WithContext(ctx), in)
		}
		n, ok := s.Cluster.State().Nodes[name]
		if !ok || r.Header.Get(apiv1.Forwarded) != "" {
			return nil, unknownNode(name)
		}
		there := s.peer(n.Addr)
		there.User = s.user(r)
		var out json.RawMessage
		_, err := there.SendOn(ctx, r.Method, r.URL.RequestURI(), in, &out)
		return out, err
	})
}

func (s *Server) chaos(r *http.Request, _ json.RawMessage) (any, error) {
	guests, err := s.guestsHere(r.Context())
	if err != nil {
		return nil, err
	}
	now, err := s.doer.now(r.Context())
	if err != nil {
		return nil, err
	}
	list, err := catalogue.ForUsers()
	if err != nil {
		return nil, err
	}
	out := apiv1.Chaos{Node: s.Node, Guests: guests, Fault: now.Fault, Failed: now.Failed, Stuck: now.Stuck, Lacks: map[string]string{}}
	for _, f := range list {
		if err := f.Lacks(s.site("")); err != nil {
			out.Lacks[f.Name] = err.Error()
		}
	}
	return out, nil
}

// guestsHere are all that something on this host is of.
func (s *Server) guestsHere(ctx context.Context) ([]string, error) {
	seen, err := s.Host.Sightings(ctx)
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, x := range seen {
		if x.Running {
			names[x.Domain] = true
		}
	}
	for name, p := range s.Cluster.State().Protections {
		if slices.Contains(append([]string{p.Primary, p.Backup, p.Former, p.Keeper}, p.Copies...), s.Node) {
			names[name] = true
		}
	}
	return append([]string{}, slices.Sorted(maps.Keys(names))...), nil
}

// beginChaos has this host do a failure to itself, if nobody suffers who was not named.
func (s *Server) beginChaos(r *http.Request, q apiv1.ChaosOrder) (any, error) {
	list, err := catalogue.ForUsers()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list, func(f catalogue.Fault) bool { return f.Name == q.Fault && f.Order == "" })
	lasts := time.Duration(q.LastsMS) * time.Millisecond
	switch {
	case q.Campaign == "":
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "a campaign needs a name")
	case i < 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "see hamgr chaos --help for the list of faults", "unknown host fault %q", q.Fault)
	case lasts < list[i].Lasts[0] || lasts > list[i].Lasts[1]:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "the duration of %s must be between %v and %v, got %v", q.Fault, list[i].Lasts[0], list[i].Lasts[1], lasts)
	}
	suffer := []string{q.Guest}
	if !list[i].Guest {
		if suffer, err = s.guestsHere(r.Context()); err != nil {
			return nil, err
		}
	}
	if others := slices.DeleteFunc(suffer, func(name string) bool { return slices.Contains(q.Named, name) }); len(others) > 0 {
		return nil, apiv1.Failure(apiv1.CodeRefused, "include these guests in the campaign, or move them to another host", "%s on %s would also affect %s", q.Fault, s.Node, strings.Join(others, ", "))
	}
	if err := s.claim.take(apiv1.ChaosClaim{Campaign: q.Campaign}, s.user(r)); err != nil {
		return nil, err
	}
	if err := s.doer.begin(r.Context(), list[i], s.site(q.Guest), lasts); err != nil {
		return nil, apiv1.Failure(apiv1.CodeRefused, "", "%s on %s: %v", q.Fault, s.Node, err)
	}
	return nil, nil
}

// site is what scripts of the catalogue need to know on this host.
func (s *Server) site(guest string) catalogue.Site {
	n := s.Cluster.State().Nodes[s.Node]
	site := catalogue.Site{Domain: guest, Addr: n.Addr, Second: n.Second}
	if s.Endpoint != nil {
		site.Port = s.Endpoint.Port
	}
	return site
}
