package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// managersMost is five and one more, while one of them is replaced: each decision waits for
// more than half of them.
const managersMost = 6

// twoHosts: whichever of them hears the other one no more may itself be the one that is cut off.
const twoHosts = "the cluster has two hosts and no third vote, so no guest survives the death of its host; " + core.OneMoreVote

func onlyTwoHosts(st core.State) bool { return len(st.Nodes) == 2 && len(st.Hosts()) == 2 }

func (s *Server) managers(*http.Request, json.RawMessage) (any, error) {
	out := s.managersOf(s.lastKnown())
	out.Stale = s.stale()
	return out, nil
}

func (s *Server) managersOf(st core.State) apiv1.Managers {
	out := apiv1.Managers{Managers: []apiv1.NodeStatus{}, Automatic: st.AutoManagers, Majority: core.Majority(len(st.Managers))}
	nodes, live, up := s.nodeList(st), s.Liveness(), 0
	storesLog := func(name string) bool { return s.storesLog(st, name) }
	for _, name := range st.Voters() {
		n := apiv1.NodeStatus{Node: core.Node{Name: name, Addr: st.Managers[name]}, Manager: true, State: stateName(live[name])}
		if i := slices.IndexFunc(nodes, func(other apiv1.NodeStatus) bool { return other.Name == name }); i >= 0 {
			n = nodes[i] // It has registered.
		}
		if n.State == alive && storesLog(name) {
			up++
		}
		out.Managers = append(out.Managers, n)
	}
	switch total := len(st.Managers); {
	case total > 0 && up < out.Majority:
		out.Warning = fmt.Sprintf("%d of %d managers alive (quorum %d): nothing can be decided", up, total, out.Majority)
	case onlyTwoHosts(st) && up == total:
		out.Warning = twoHosts
	case total == 1 && len(st.Hosts()) > 2 && st.AutoManagers:
		out.Warning = "there is one manager: other hosts get a vote as soon as they have caught up"
	case total == 1 && len(st.Nodes) > 1:
		out.Warning = "there is one manager: if it fails, no failover is possible; run hamgr manager auto to add managers automatically"
	case up == out.Majority && up < total:
		out.Warning = fmt.Sprintf("%d of %d managers alive (quorum %d): the next failure stops failover", up, total, out.Majority)
	case total > 0 && total%2 == 0:
		out.Warning = fmt.Sprintf("%d managers survive no more failures than %d: add one more", total, total-1)
	}
	if faulty := slices.DeleteFunc(st.Voters(), storesLog); len(faulty) > 0 && out.Warning != "" {
		out.Warning += "; " + strings.Join(faulty, " and ") + " cannot store the Raft log"
	}
	return out
}

// storesLog is like core.State.StoresLog, but also knows of a fault whose report could not be committed.
func (s *Server) storesLog(st core.State, name string) bool {
	if c, ok := s.Cluster.(interface{ Abstains(node string) bool }); ok && c.Abstains(name) {
		return false
	}
	return st.StoresLog(name)
}

// voterState is like stateOf, but a node counts as alive only if it can also store its log.
func (s *Server) voterState(name string) string {
	state := s.stateOf(name)
	if state == alive && !s.storesLog(s.Cluster.State(), name) {
		return "unable to store the Raft log"
	}
	return state
}

// chooseManagers has the cluster choose its managers by itself.
func (s *Server) chooseManagers(r *http.Request, _ json.RawMessage) (any, error) {
	if !s.Cluster.State().AutoManagers {
		if err := s.agree(r.Context(), core.Command{Kind: core.ManagersAuto, Cause: s.byUser(r)}); err != nil {
			return nil, err
		}
	}
	return s.managersOf(s.Cluster.State()), nil
}

// chosenByHand ends that: the cluster would undo what somebody does now.
func (s *Server) chosenByHand(r *http.Request) error {
	if !s.Cluster.State().AutoManagers {
		return nil
	}
	return s.agree(r.Context(), core.Command{Kind: core.ManagersByHand, Cause: s.byUser(r)})
}

// addManager gives a node a vote. If the cluster chooses the managers, and would give it to that host or another one, it goes on to choose.
func (s *Server) addManager(r *http.Request, _ json.RawMessage) (any, error) {
	name, st := r.PathValue("node"), s.Cluster.State()
	n, known := st.Nodes[name]
	if !known {
		return nil, unknownNode(name)
	}
	if _, manager := st.Managers[name]; manager && st.AutoManagers {
		return s.managersOf(st), nil // it was faster
	} else if manager {
		return nil, apiv1.Failure(apiv1.CodeConflict, "see hamgr manager list", "%s is a manager already", name)
	}
	if state := s.voterState(name); state != alive {
		return nil, apiv1.Failure(apiv1.CodeConflict, "a manager must be running; see hamgr node list", "%s is %s", name, state)
	}
	after := append(st.Voters(), name)
	if len(after) > managersMost {
		return nil, apiv1.Failure(apiv1.CodeConflict, "remove one first; 3 or 5 are usual", "there are %d managers, and more would slow down every decision", len(st.Managers))
	}
	if err := s.canDecide(after, "with "+name); err != nil {
		return nil, err
	}
	if err := s.waitUntilFollowed(r.Context(), n, st.Index); err != nil {
		return nil, err
	}
	stay := slices.DeleteFunc(slices.Clone(after), func(n string) bool {
		return st.Nodes[n].Drained || s.isDown(n) || !st.StoresLog(n)
	})
	if len(stay) > st.ManagersWanted() && !r.URL.Query().Has("unasked") {
		if err := s.chosenByHand(r); err != nil {
			return nil, err
		}
	}
	if err := s.Cluster.AddManager(r.Context(), name, s.byUser(r)); err != nil {
		return nil, s.changeFailed(r.Context(), err)
	}
	return s.managersOf(s.Cluster.State()), nil
}

// removeVote takes the vote from a node other than this one. Automatic selection stays on if the host is drained,
// stopping or down, because the cluster would not give such a host its vote back.
func (s *Server) removeVote(r *http.Request, _ json.RawMessage) (any, error) {
	name, st := r.PathValue("node"), s.Cluster.State()
	n, known := st.Nodes[name]
	unavailable := n.Drained || n.Leaving || known && s.isDown(name) || !st.StoresLog(name)
	staysAutomatic := st.AutoManagers && unavailable
	if _, manager := st.Managers[name]; !manager && staysAutomatic {
		return s.managersOf(st), nil // it was faster
	} else if !manager {
		if !known {
			return nil, unknownNode(name)
		}
		return nil, apiv1.Failure(apiv1.CodeConflict, "see hamgr manager list", "%s is not a manager", name)
	}
	after := slices.DeleteFunc(st.Voters(), func(n string) bool { return n == name })
	if len(after) == 0 {
		return nil, apiv1.Failure(apiv1.CodeConflict, "add another one first with hamgr manager add", "%s is the only manager", name)
	}
	if err := s.canDecide(after, "without "+name); err != nil {
		return nil, err
	}
	if name == s.Node {
		return nil, apiv1.Failure(apiv1.CodeLeads, "run hamgr manager remove again", "%s leads", name)
	}
	if !staysAutomatic {
		if err := s.chosenByHand(r); err != nil {
			return nil, err
		}
	}
	if err := s.Cluster.RemoveManager(r.Context(), name, s.byUser(r)); err != nil {
		return nil, s.changeFailed(r.Context(), err)
	}
	return s.managersOf(s.Cluster.State()), nil
}

// releaseVote prepares the removal of a node. If the cluster selects its managers and the node is down, it loses its
// vote now. A node that still has guests or replicas keeps its vote, because its removal will be refused.
func (s *Server) releaseVote(r *http.Request, name string) error {
	st := s.Cluster.State()
	if _, manager := st.Managers[name]; !manager || !st.AutoManagers || !s.isDown(name) {
		return nil
	}
	if st.Busy()[name] {
		return apiv1.Failure(apiv1.CodeConflict, "wait until they run on other hosts, or unprotect them; see hamgr status",
			"%s still has guests or replicas", name)
	}
	_, err := s.removeVote(r, nil)
	return err
}

// isDown reports whether a node's hamgr is known not to respond.
func (s *Server) isDown(name string) bool {
	state := s.stateOf(name)
	return state == silent || state == apiv1.NodeProcessDown
}

// removeManager takes a node's vote away, on the leader. If the leader itself is to be removed,
// another manager leads first. The node that was asked sees to that, as the old leader cannot
// carry the request out any more.
func (s *Server) removeManager(r *http.Request, in json.RawMessage) (any, error) {
	remove := s.lead(false, s.removeVote)
	out, err := remove(r, in)
	if isCode(err, apiv1.CodeLeads) && r.Header.Get(apiv1.Forwarded) == "" {
		leader := s.peer(s.Cluster.State().Managers[r.PathValue("node")])
		if err = leader.Do(r.Context(), http.MethodPost, "/v1/hand-over", nil, nil); err == nil {
			out, err = remove(r, in)
		}
	}
	return out, err
}

// recoverTimeout is more than several elections take.
const recoverTimeout = 15 * time.Second

// recover has this manager decide again when most of them are gone for good, by the word of whoever asks.
func (s *Server) recover(r *http.Request, q apiv1.RecoverRequest) (any, error) {
	if len(q.Without) == 0 {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "list every unreachable host, for example --without h1,h3", "no host is gone")
	}
	for _, name := range q.Without {
		if l, known := s.Liveness()[name]; name == s.Node || known && l.State != silent {
			return nil, apiv1.Failure(apiv1.CodeConflict, "only list hosts that are switched off and will not return", "%s is %s", name, s.stateOf(name))
		}
	}
	if leader, _ := s.Cluster.Leader(); leader != "" && leader != s.Node {
		return nil, apiv1.Failure(apiv1.CodeConflict, "run this on "+leader, "%s leads", leader)
	}
	ctx, cancel := context.WithTimeout(r.Context(), recoverTimeout)
	defer cancel()
	if err := s.Cluster.Recover(ctx, q.Without, s.byUser(r)); core.Refused(err) {
		return nil, err
	} else if err != nil {
		return nil, apiv1.Failure(apiv1.CodeConflict, "run this on another running manager; switch off every unreachable host and list it in --without",
			"%s cannot decide without %s: %v", s.Node, strings.Join(q.Without, " and "), err)
	}
	st, err := s.latestState(r.Context())
	return s.managersOf(st), err
}

// canDecide says why such managers could not decide anything now, the change that makes
// them the managers first of all.
func (s *Server) canDecide(managers []string, how string) error {
	var down []string
	for _, m := range managers {
		if state := s.voterState(m); state != alive {
			down = append(down, m+" is "+state)
		}
	}
	up := len(managers) - len(down)
	if up >= core.Majority(len(managers)) {
		return nil
	}
	return apiv1.Failure(apiv1.CodeConflict, "see hamgr manager list", "%s there are %d managers, of whom %d must be alive, and %d are: %s",
		how, len(managers), core.Majority(len(managers)), up, strings.Join(down, ", "))
}

// changeFailed is what a failed change of the managers comes to.
func (s *Server) changeFailed(ctx context.Context, err error) error {
	if errors.Is(err, cluster.ErrChanging) {
		return apiv1.Failure(apiv1.CodeConflict, "only one manager can be changed at a time; try again", "%v", err)
	}
	return s.outcome(ctx, err)
}

func unknownNode(name string) error {
	return apiv1.Failure(apiv1.CodeNotFound, "see hamgr node list", "no node %q", name).About(name)
}

func (s *Server) stateOf(name string) apiv1.NodeState {
	if name == s.Node {
		return alive
	}
	return stateName(s.Liveness()[name])
}

const (
	// followWait is what a node gets to catch up before it becomes a manager.
	followWait = 5 * time.Second
	// handOverTimeout is more than a manager takes to be elected.
	handOverTimeout = 5 * time.Second
)

// reportLostLog is for a node that starts without its log.
func (s *Server) reportLostLog(r *http.Request, n core.Node) (any, error) {
	if n.Name == "" || n.ID == "" || n.Addr == "" || n.Name != r.PathValue("node") {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "the request needs a node's name, id and address, and the name must match the path")
	}
	return nil, s.changeFailed(r.Context(), s.Cluster.ReportLostLog(r.Context(), n))
}

func (s *Server) logStatus(*http.Request, json.RawMessage) (any, error) {
	return s.Cluster.LogStatus(), nil
}

// waitUntilFollowed waits until a node has what was decided up to index: one that lags would have
// the others wait.
func (s *Server) waitUntilFollowed(ctx context.Context, n core.Node, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, followWait)
	defer cancel()
	for {
		at, err := s.peer(n.Addr).LogStatus(ctx)
		if err == nil && at.Applied < index {
			err = apiv1.Failure(apiv1.CodeConflict, "try again; see its log if that does not help",
				"%s has not caught up: it has applied %d of %d log entries", n.Name, at.Applied, index)
		}
		if err == nil || wait.Sleep(ctx, leaderPoll) != nil {
			return err
		}
	}
}

// handOver has another manager lead, if this one does: a living one, the first by name.
func (s *Server) handOver(r *http.Request, _ json.RawMessage) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), handOverTimeout)
	defer cancel()
	var last error
	for _, heir := range s.Cluster.State().Voters() {
		if heir == s.Node || s.voterState(heir) != alive {
			continue
		}
		if !s.Cluster.IsLeader() {
			return nil, nil
		}
		if last = s.Cluster.HandOver(ctx, heir); last == nil {
			return nil, nil
		}
	}
	return nil, apiv1.Failure(apiv1.CodeConflict, "see hamgr manager list", "%s could not transfer its leadership to another manager (%v)", s.Node, last)
}

// voters returns the managers' addresses by name, after a majority has confirmed that the state is current.
func (s *Server) voters(r *http.Request, _ json.RawMessage) (any, error) {
	st, err := s.latestState(r.Context())
	return st.Managers, err
}
