package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/rpc"
	"github.com/hamgr/hamgr/internal/shell"
)

// candidatesTimeout is how long an operator waits for hosts that do not say whether they can take a guest. A
// libvirt that has just been started may need some seconds.
const candidatesTimeout = 8 * time.Second

// chooseBackup asks the possible backups of a guest that is to be protected, and takes the one that the
// leader would. Whoever answers is alive, however late its heartbeats are, and knows best what memory it has.
func (s *Server) chooseBackup(ctx context.Context, st core.State, p core.Protection) (backup string, warnings []string, err error) {
	if err := checkPinned(st, p); err != nil {
		return "", nil, err
	}
	backup, why := s.bestBackup(ctx, st, p)
	if backup == "" {
		return "", nil, apiv1.Failure(apiv1.CodeRefused, "fix one of these problems, then run hamgr protect "+shell.Arg(p.Domain)+" again", "no backup host for %s: %s", p.Domain, why)
	}
	if needs, err := hosts.Wanted(ctx, s.host(p.Primary), st, p); err == nil {
		differs, _ := s.host(backup).Differences(ctx, needs) // it has just said that it can take the guest
		for _, what := range differs {
			warnings = append(warnings, fmt.Sprintf("%s %s; copy it if %s needs it", backup, what, p.Domain))
		}
	}
	for _, d := range s.bridgesDiffer(ctx, st, p, backup) {
		warnings = append(warnings, d.Node+" "+d.Why)
	}
	return backup, warnings, nil
}

// bestBackup returns no host if none can take the replica, and says why.
func (s *Server) bestBackup(ctx context.Context, st core.State, p core.Protection) (backup, why string) {
	v := s.View()
	v.Alive, v.MemoryFree = s.askCandidates(ctx, st, p), nil
	v.Dead = func(string) (bool, string) { return false, "" }
	return core.ChooseBackup(st, v, p)
}

// askCandidates has all hosts that can be reached say whether they can take the guest, and names them.
func (s *Server) askCandidates(ctx context.Context, st core.State, p core.Protection) []string {
	ctx, cancel := context.WithTimeout(ctx, candidatesTimeout)
	defer cancel()
	nodes, _ := s.reachableNodes(st)
	s.Candidates.Ask(ctx, st, p, slices.DeleteFunc(slices.Clone(nodes), func(n string) bool {
		return n == p.Primary || p.Pinned != "" && n != p.Pinned
	}))
	return nodes
}

func checkPinned(st core.State, p core.Protection) error {
	if p.Pinned == "" {
		return nil
	}
	if _, ok := st.Nodes[p.Pinned]; !ok {
		names := slices.Sorted(maps.Keys(st.Nodes))
		return apiv1.Failure(apiv1.CodeNotFound, "known nodes: "+strings.Join(names, ", "), "cannot use %q as the backup host of %s: no such host", p.Pinned, p.Domain)
	}
	if st.Nodes[p.Pinned].Witness {
		return apiv1.Failure(apiv1.CodeConflict, "choose a host, or omit --backup", "%s is a witness, and cannot host guests", p.Pinned)
	}
	if p.Pinned == p.Primary {
		return apiv1.Failure(apiv1.CodeConflict, "choose another host, or omit --backup", "%s runs on %s, so its backup host must be a different one", p.Domain, p.Pinned)
	}
	return nil
}

func stateName(l NodeLiveness) string { return cmp.Or(l.State, "not reachable yet") }

// Hosts is hosts.At for who has the API's client of the node at a management address.
type Hosts func(addr string) *client.Client

func (h Hosts) at(n core.Node) hosts.Host { return rpc.Over(h(n.Addr)) }

// Needs is hosts.At's.
func (h Hosts) Needs(ctx context.Context, s core.State, p core.Protection) (json.RawMessage, error) {
	return hosts.At(h.at).Needs(ctx, s, p)
}

// CanTake is hosts.At's.
func (h Hosts) CanTake(ctx context.Context, n core.Node, needs json.RawMessage) error {
	return hosts.At(h.at).CanTake(ctx, n, needs)
}

// explain is answered by the leader, from what it decides by. It has the hosts asked anew: the operator may
// have repaired one a moment ago.
func (s *Server) explain(r *http.Request, _ json.RawMessage) (any, error) {
	p, err := s.protection(r)
	if err != nil {
		return nil, err
	}
	asked := s.View().Unfit // as of now: answers do not count for long, and the last may take its time
	if p.Phase != core.Solo && p.Phase != core.Syncing && p.Phase != core.Protected {
		e, err := core.Explain(s.Cluster.State(), s.View(), p.Domain)
		e.Network = s.Network.Faults()
		return e, err
	}
	reached := s.askCandidates(r.Context(), s.Cluster.State(), p)
	v := s.View()
	tried := map[string]trial{}
	v.Unfit = func(q core.Protection, node string) (string, bool) {
		if why := tried[node].why; why != "" && q.Domain == p.Domain {
			return why, true
		}
		return asked(q, node)
	}
	for {
		e, err := core.Explain(s.Cluster.State(), v, p.Domain)
		if err != nil {
			return e, err
		}
		hosts := e.NextBackups()
		if slices.Contains(reached, p.Backup) {
			hosts = append(hosts, p.Backup)
		}
		if s.tryStandbys(r.Context(), p, hosts, tried) {
			continue
		}
		for _, node := range hosts {
			for _, what := range tried[node].differs {
				e.Differ = append(e.Differ, core.Unfit{Node: node, Why: what})
			}
		}
		e.Differ = append(e.Differ, s.bridgesDiffer(r.Context(), s.Cluster.State(), p, hosts...)...)
		e.Network = s.Network.Faults()
		return e, nil
	}
}

// ifDead says for each node what its death would do to all guests, by what the leader knows now: no host is asked anew.
func (s *Server) ifDead(*http.Request, json.RawMessage) (any, error) {
	return core.IfHostsDie(s.Cluster.State(), s.View()), nil
}

// trialTimeout is how long an operator waits for hosts that try to start a standby. One that is slow may be a good backup: its first copy will
// tell.
const trialTimeout = 20 * time.Second

// trial is what a host answers that has tried to start a standby of a guest. Only explain needs that: a backup that is assigned begins with the
// same, and the next one is taken if that fails.
type trial struct {
	why     string   // it cannot
	differs []string // what the guest would have otherwise there
}

// tryStandbys has those of the hosts try that have not yet, all at once, and says whether there were any.
func (s *Server) tryStandbys(ctx context.Context, p core.Protection, names []string, tried map[string]trial) bool {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	needs, err := hosts.Wanted(ctx, s.host(p.Primary), s.Cluster.State(), p)
	if err != nil { // which the hosts have been told already
		return false
	}
	needs.Try = true
	answers := hosts.Ask(slices.DeleteFunc(slices.Clone(names), func(host string) bool {
		_, done := tried[host]
		return done
	}), func(host string) (trial, error) {
		differs, err := s.host(host).Differences(ctx, needs)
		if err != nil && ctx.Err() == nil {
			return trial{err.Error(), differs}, nil
		}
		return trial{differs: differs}, nil
	})
	maps.Copy(tried, answers)
	return len(answers) > 0
}
