package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/rpc"
	"github.com/hamgr/hamgr/hamgr/internal/addon"
	"github.com/hamgr/hamgr/hamgr/internal/history"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// hostRoutes returns the routes that are derived from hosts.Host. Remote callers get sealed definitions, and cannot
// make a probe run for long.
func (s *Server) hostRoutes() (routes []route) {
	served := s.Host
	served.Definition, served.Needs = s.sealedDefinition, s.sealedNeeds
	served.Probe = func(ctx context.Context, p core.Probe) error {
		ctx, cancel := context.WithTimeout(ctx, maxProbeTimeout)
		defer cancel()
		return s.Host.Probe(ctx, p)
	}
	served.Failovers = func(name string) ([]apiv1.Failover, error) {
		list, err := s.Host.Failovers(name)
		return append([]apiv1.Failover{}, list...), err // An empty list is encoded as [], not as null.
	}
	for _, r := range rpc.Routes(served) {
		least := onlyHosts
		if r.Witnesses {
			least = anyNode
		}
		routes = append(routes, route{pattern: r.Pattern, least: least, handler: answer(r.Handle)})
	}
	return routes
}

// joinFunction takes in the program of a network function of this host. From then on both sides speak JSON (package talk), until one of them ends.
func (s *Server) joinFunction(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != talk.Upgrade {
		reply(w, nil, apiv1.Failure(apiv1.CodeBadRequest, "use the version of package vnf that came with this hamgr, or a newer hamgr", "a function speaks %q, and hamgr on %s speaks %s", r.Header.Get("Upgrade"), s.Node, talk.Upgrade))
		return
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		reply(w, nil, err)
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Time{})
	if _, err := fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", talk.Upgrade); err != nil {
		return
	}
	_ = s.Host.ServeFunction(r.PathValue("name"), hijacked{conn, buffered}) // the agent has told people
}

// hijacked is a connection of which the server may have read something already.
type hijacked struct {
	net.Conn
	in io.Reader
}

func (h hijacked) Read(b []byte) (int, error) { return h.in.Read(b) }

// host is how to ask one: this one's agent, or the API of another one.
func (s *Server) host(name string) hosts.Host {
	if name == s.Node {
		return s.Host
	}
	return rpc.Over(s.peer(s.lastKnown().Nodes[name].Addr))
}

func (s *Server) reachableNodes(st core.State) (ask, skipped []string) {
	live := s.Liveness()
	_, manager := st.Managers[s.Node]
	for _, n := range st.Hosts() {
		if l := live[n]; n == s.Node || l.reachable() || !manager && l.State == "" { // who is no manager hears the managers only
			ask = append(ask, n)
		} else {
			skipped = append(skipped, n+" is "+stateName(l))
		}
	}
	return ask, skipped
}

// reached are those of some hosts that can be.
func (s *Server) reached(st core.State, names []string) []string {
	all, _ := s.reachableNodes(st)
	return slices.DeleteFunc(all, func(name string) bool { return !slices.Contains(names, name) })
}

// fromHosts is hosts.Ask for those that can be reached.
func fromHosts[T any](s *Server, st core.State, names []string, ask func(host string) (T, error)) map[string]T {
	return hosts.Ask(s.reached(st, names), ask)
}

// addOn is what the server does for add-ons.
func (s *Server) addOn() addon.Server {
	return addon.Server{Answer: answer, OnLeader: s.onLeader, State: s.lastKnown, Agree: s.agree, ByUser: s.byUser,
		Find: s.find, Ask: s.ask, Reached: s.reached, Host: s.host}
}

// failovers puts together what the managers' events tell of a guest's failovers, and what its hosts have kept: these know more of each, and
// remember them for longer. A host that does not answer is left out.
func (s *Server) failovers(r *http.Request, _ json.RawMessage) (any, error) {
	name, st := r.PathValue("domain"), s.lastKnown()
	kept := []apiv1.Failover{}
	for _, list := range fromHosts(s, st, st.Hosts(), func(host string) ([]apiv1.Failover, error) { return s.host(host).Failovers(name) }) {
		kept = append(kept, list...)
	}
	kept = append(kept, apiv1.Failovers(st.History(), name)...)
	slices.SortStableFunc(kept, func(a, b apiv1.Failover) int { return cmp.Compare(a.Generation, b.Generation) })
	return slices.CompactFunc(kept, func(a, b apiv1.Failover) bool { return a.Generation == b.Generation }), nil
}

// historyAfter the end of a step, all hosts have measured it.
const historyAfter = time.Second

// history puts together what the hosts have measured: a guest that has moved has a part of its past on each.
func (s *Server) history(r *http.Request, _ json.RawMessage) (any, error) {
	domain, st := r.URL.Query().Get("domain"), s.lastKnown()
	hosts := fromHosts(s, st, st.Hosts(), func(host string) (apiv1.History, error) { return s.host(host).History(domain), nil })
	return history.Merge(time.Now().Add(-historyAfter), slices.Collect(maps.Values(hosts))), nil
}

// guests lists those of all hosts. A host that does not answer is left out.
func (s *Server) guests(r *http.Request, _ json.RawMessage) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), othersTime)
	defer cancel()
	st := s.lastKnown()
	hosts := fromHosts(s, st, st.Hosts(), func(host string) ([]apiv1.HostGuest, error) { return s.host(host).Guests(ctx) })
	return eachOnce(st, slices.Concat(slices.Collect(maps.Values(hosts))...)), nil
}

// eachOnce leaves out what hosts have beside the guests themselves: other copies of protected ones, and definitions of those that run elsewhere.
func eachOnce(st core.State, all []apiv1.HostGuest) []apiv1.HostGuest {
	runs := map[string]bool{}
	for _, g := range all {
		runs[g.UUID] = runs[g.UUID] || g.Running
	}
	list := []apiv1.HostGuest{}
	for _, g := range all {
		p, named := st.Protections[g.Domain]
		g.Protected = named && p.UUID == g.UUID
		if g.Protected && p.Primary != g.Node || !g.Protected && !g.Running && runs[g.UUID] {
			continue
		}
		list = append(list, g)
	}
	slices.SortFunc(list, func(a, b apiv1.HostGuest) int {
		return cmp.Or(cmp.Compare(a.Domain, b.Domain), cmp.Compare(a.Node, b.Node))
	})
	return list
}

// roomLasts is for how long an answer counts: memory and disks fill slowly, and each question is a connection.
const roomLasts = 5 * time.Second

// addRoom has the hosts in a list of nodes say how full they are.
func (s *Server) addRoom(st core.State, list []apiv1.NodeStatus) {
	rooms := s.rooms.get(0, func() map[string]*apiv1.Room {
		return fromHosts(s, st, st.Hosts(), func(host string) (*apiv1.Room, error) { return s.host(host).Room(), nil })
	})
	for i := range list {
		list[i].Room = rooms[list[i].Name]
	}
}

// bridgesDiffer says what a guest would have otherwise on the bridges of these hosts than on its own host's: whether anybody would reach it there. An
// older host says nothing.
func (s *Server) bridgesDiffer(ctx context.Context, st core.State, p core.Protection, hosts ...string) (list []core.Unfit) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	q := apiv1.BridgeCheck{Host: p.Primary}
	if !p.Function {
		q.Bridges, _ = s.host(p.Primary).Bridges(ctx, p.Domain)
	}
	if len(q.Bridges) == 0 {
		return nil
	}
	differs := fromHosts(s, st, hosts, func(host string) ([]string, error) { return s.host(host).CompareBridges(ctx, q) })
	for _, host := range slices.Sorted(maps.Keys(differs)) {
		for _, what := range differs[host] {
			list = append(list, core.Unfit{Node: host, Why: what})
		}
	}
	return list
}

// moment is for how long an answer serves others, too. What is in it changes as fast, but nobody reads faster.
const moment = 200 * time.Millisecond

// shared has one ask on behalf of all who want to know the same at about the same time.
type shared[T any] struct {
	lasts time.Duration // an answer serves others for so long; moment if 0

	mu    sync.Mutex // held while it asks
	asked time.Time
	index uint64 // of the state that it was asked for
	last  T
}

// get is what ask answers, or has answered a moment ago, if that was not for an older state. ask must be bounded, and must not end
// with the request that it is for.
func (s *shared[T]) get(index uint64, ask func() T) T {
	came := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asked.IsZero() || came.Sub(s.asked) >= cmp.Or(s.lasts, moment) || index > s.index {
		s.asked, s.index = time.Now(), index
		s.last = ask()
	}
	return s.last
}

// sharedBy is what is asked of each host.
type sharedBy[T any] struct{ hosts sync.Map }

func (s *sharedBy[T]) get(host string, index uint64, ask func() T) T {
	one, _ := s.hosts.LoadOrStore(host, new(shared[T]))
	return one.(*shared[T]).get(index, ask)
}
