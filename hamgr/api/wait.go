package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

const (
	// waitLimit bounds one request that waits. Who wants to wait for longer asks again.
	waitLimit = 30 * time.Second
	// waitsMost is how many requests may wait at a node at the same time.
	waitsMost = 256
	// lookEvery is for what changes without the managers: who is heard, and how far a copy is.
	lookEvery = moment + moment/4
)

// look is what GET /v1/status answers, as of a moment ago at most. One look serves all who wait here.
func (s *Server) look() apiv1.Status {
	return s.looks.get(s.Cluster.State().Index, func() apiv1.Status {
		ctx, cancel := context.WithTimeout(context.Background(), lookTimeout+hosts.QuickTimeout)
		defer cancel()
		r := http.Request{Method: http.MethodGet, URL: &url.URL{Path: "/v1/status"}, Header: http.Header{}}
		out, _ := s.status(r.WithContext(ctx), nil)
		return out.(apiv1.Status)
	})
}

// waitQuery is ?wait=30s; without it the answer comes at once.
func waitQuery(r *http.Request) (wait time.Duration, err error) {
	q := r.URL.Query()
	if text := q.Get("wait"); text != "" {
		if wait, err = time.ParseDuration(text); err != nil {
			return 0, apiv1.Failure(apiv1.CodeBadRequest, "", "wait=%.80s is not a duration such as 10s", text)
		}
	} else if q.Has("wait") {
		wait = waitLimit
	}
	return min(wait, waitLimit), nil
}

// enter takes one of the places for requests that wait. Who finds none is told so at once.
func (s *Server) enter() (leave func(), err error) {
	if s.waiting.Add(1) > waitsMost {
		s.waiting.Add(-1)
		return nil, apiv1.Failure(apiv1.CodeUnreachable, "try again later, or without wait", "%d requests are already waiting on %s", waitsMost, s.Node)
	}
	return func() { s.waiting.Add(-1) }, nil
}

// until has look prepare the answer of a request: once, or with ?wait until it says that this is enough, or the time is over.
func (s *Server) until(r *http.Request, look func() (enough bool, err error)) error {
	wait, err := waitQuery(r)
	if err != nil {
		return err
	}
	if wait > 0 {
		leave, err := s.enter()
		if err != nil {
			return err
		}
		defer leave()
	}
	ctx, cancel := context.WithTimeout(r.Context(), wait)
	defer cancel()
	changed, stop := s.Cluster.Watch()
	defer stop()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		if enough, err := look(); enough || err != nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-tick.C:
		}
	}
}

// judge answers by what the managers see; last: nothing more is to come. It is made for each request: what it says may depend on what it has
// seen before.
type judge func(apiv1.Status) (answer apiv1.Stamped, last bool, err error)

// judged is for answers that are worth waiting for: for the last one, or for another than the one that ?since names.
func (s *Server) judged(question func(*http.Request) (judge, error)) handler {
	return func(r *http.Request, _ json.RawMessage) (any, error) {
		again, err := question(r)
		if err != nil {
			return nil, err
		}
		since := r.URL.Query().Get("since")
		var answer apiv1.Stamped
		err = s.until(r, func() (last bool, err error) {
			answer, last, err = again(s.look())
			return last || err == nil && since != "" && answer.Stamp() != since, err
		})
		return answer, err
	}
}

func (s *Server) health(r *http.Request) (judge, error) {
	q := r.URL.Query()
	domain := q.Get("domain")
	if q.Has("domain") && domain == "" {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "omit domain to check the whole cluster", "the guest's name is empty")
	}
	watch := apiv1.WatchHealth(domain, apiv1.SettledAfter)
	return func(st apiv1.Status) (apiv1.Stamped, bool, error) {
		h, err := watch(st)
		return h, h.Settled, err
	}, nil
}

// guest is what GET /v1/status says of one guest.
func (s *Server) guest(r *http.Request) (judge, error) {
	return func(st apiv1.Status) (apiv1.Stamped, bool, error) {
		p, err := st.Guest(r.PathValue("domain"))
		return apiv1.GuestOf(p), false, err
	}, nil
}

// firstCopy follows the copy that ?generation and ?backup name, as the answer to protect had them.
func (s *Server) firstCopy(r *http.Request) (judge, error) {
	q := r.URL.Query()
	generation, err := number(r, "generation", "use the values returned by the protect request")
	if err != nil {
		return nil, err
	}
	var watch func(apiv1.ProtectionStatus) apiv1.FirstCopy
	return func(st apiv1.Status) (apiv1.Stamped, bool, error) {
		p, err := st.Guest(r.PathValue("domain"))
		if err != nil {
			return nil, false, err
		}
		if watch == nil {
			began := p.Protection
			if generation > 0 {
				began.Generation, began.Backup = generation, q.Get("backup")
			}
			watch = apiv1.WatchFirstCopy(began)
		}
		c := watch(p)
		return c, c.State != apiv1.Copying, nil
	}, nil
}

func (s *Server) drained(r *http.Request) (judge, error) {
	node := r.PathValue("node")
	watch := apiv1.WatchDrained(node, r.URL.Query().Has("until-restart"), func(st apiv1.Status) []string {
		if !slices.ContainsFunc(st.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == node }) {
			return nil // caching by an unchecked name would let a caller fill the memory
		}
		return s.copies.get(node, st.Index, func() []string { return s.copiesOn(node, st) })
	})
	return func(st apiv1.Status) (apiv1.Stamped, bool, error) {
		d, err := watch(st)
		if err == nil && !slices.ContainsFunc(st.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == node }) {
			err = unknownNode(node)
		}
		return d, d.Empty || d.Stuck, err
	}, nil
}

// copiesTimeout is for all copies on a node.
const copiesTimeout = 5 * time.Second

// copiesOn are those of guests that have left the node, until its hamgr has ended them. libvirt would take one for the guest: it would
// shut it down with the host, and perhaps start it when the host is back. A host that is down has none.
func (s *Server) copiesOn(node string, st apiv1.Status) (left []string) {
	if slices.ContainsFunc(st.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == node && n.State != alive && n.State != unknown }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), copiesTimeout)
	defer cancel()
	for _, p := range st.Protections {
		if p.Function { // its program stays there, and waits
			continue
		}
		if apiv1.IsCopy(s.host(node).Domain(ctx, p.Domain, st.Index)) {
			left = append(left, "a copy of "+p.Domain)
		}
	}
	return left
}
