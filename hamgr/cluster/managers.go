package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// ErrChanging: the managers are changed by one at a time, and another change is under way.
var ErrChanging = errors.New("another change of the managers is under way")

// AddManager gives a registered node a vote, and returns once that has taken effect on this
// node, the leader. Whether it is wise is for the caller to know. Errors: those of Propose,
// ErrChanging.
func (c *Cluster) AddManager(ctx context.Context, name, cause string) error {
	return c.change(ctx, core.ManagerAdded, name, cause, func(s *core.State) raft.Future { return c.giveVote(s, name) })
}

func (c *Cluster) giveVote(s *core.State, name string) raft.Future {
	return c.raft.AddVoter(raft.ServerID(name), raft.ServerAddress(s.Nodes[name].Addr), 0, enqueueTimeout)
}

func (c *Cluster) takeVote(name string) raft.Future {
	return c.raft.DemoteVoter(raft.ServerID(name), 0, enqueueTimeout)
}

// RemoveManager takes a node's vote away; it follows the log as before. It is not for the
// leader itself, see HandOver. Errors: those of AddManager.
func (c *Cluster) RemoveManager(ctx context.Context, name, cause string) error {
	return c.change(ctx, core.ManagerRemoved, name, cause, func(*core.State) raft.Future { return c.takeVote(name) })
}

// HandOver has another manager lead. It returns once this node leads no more.
func (c *Cluster) HandOver(ctx context.Context, to string) error {
	addr := c.machine.state.Load().Managers[to]
	err := c.await(ctx, func() error {
		return c.outcome(c.transferLeadership(func() raft.Future {
			return c.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(addr))
		}))
	})
	if err != nil {
		return fmt.Errorf("hand over to %s: %w", to, err)
	}
	return nil
}

// change is one change of who votes. Before it begins all changes before it are decided and
// applied here (package lease, R5); an event tells of it. What begin returns nil for is none.
func (c *Cluster) change(ctx context.Context, kind core.Kind, name, cause string, begin func(*core.State) raft.Future) error {
	if !c.IsLeader() {
		return c.notLeader()
	}
	if !c.changing.CompareAndSwap(false, true) {
		return ErrChanging
	}
	changed := make(chan bool, 1)
	err := c.await(ctx, func() error {
		defer c.changing.Store(false)
		if err := c.wait(c.raft.Barrier(enqueueTimeout)); err != nil {
			return c.outcome(err)
		}
		f := begin(c.machine.state.Load())
		if changed <- f != nil; f == nil {
			return nil
		}
		return c.outcome(c.wait(f))
	})
	switch {
	case errors.Is(err, ErrClosed):
		c.changing.Store(false)
		return err
	case err != nil:
		return fmt.Errorf("%s %s: %w", kind, name, err)
	case !<-changed:
		return nil
	}
	if err := c.Propose(ctx, core.Command{Kind: kind, Node: &core.Node{Name: name}, Cause: cause}); err != nil {
		c.log.Warn("failed to record the event for a change of the managers", "change", kind, "node", name, "err", err)
	}
	return nil
}

// await runs f, which may take longer than ctx, on a goroutine that Close waits for.
func (c *Cluster) await(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	if !c.spawn(func() { done <- f() }) {
		return ErrClosed
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, ctx.Err())
	}
}

// voters are the managers of a configuration, with their addresses, without port.
func voters(conf raft.Configuration) map[string]string {
	out := map[string]string{}
	for _, s := range conf.Servers {
		if s.Suffrage == raft.Voter {
			out[string(s.ID)] = string(s.Address)
		}
	}
	return out
}

// Known are the nodes that this one has heard of, by name, with their addresses: those of
// Raft's configuration, which its disk remembers, and the managers it was told of. Whoever
// of them answers knows where the cluster is.
func (c *Cluster) Known() map[string]string {
	out := maps.Clone(c.cfg.Managers)
	for _, s := range c.raft.GetConfiguration().Configuration().Servers {
		out[string(s.ID)] = string(s.Address)
	}
	delete(out, c.cfg.Node)
	return out
}

// updateServers keeps Raft's list of servers in line with the registered nodes and where they are,
// while this node leads; who of them votes is none of its business. One that could not be added is tried again a second later.
func (c *Cluster) updateServers() {
	for range wait.Changes(c.ctx, c.Watch, time.Second) {
		switch {
		case !c.IsLeader():
		case c.hasVote():
			c.alignServers()
		default:
			c.resign()
		}
	}
}

func (c *Cluster) alignServers() {
	f := c.raft.GetConfiguration()
	if f.Error() != nil {
		return
	}
	at := map[raft.ServerID]raft.ServerAddress{}
	state := c.machine.state.Load()
	for _, s := range f.Configuration().Servers {
		at[s.ID] = s.Address
		name := string(s.ID)
		certificate, noted := state.Certificates[name]
		if _, known := state.Nodes[name]; s.Suffrage != raft.Nonvoter || known || !noted || certificate != "" {
			continue
		}
		if err := c.wait(c.raft.RemoveServer(s.ID, 0, enqueueTimeout)); err != nil {
			c.log.Warn("failed to stop replicating the log to a removed node, will retry", "node", name, "err", err)
		}
	}
	for name, n := range state.Nodes {
		want := raft.ServerAddress(n.Addr)
		if at[raft.ServerID(name)] == want {
			continue
		}
		if err := c.wait(c.raft.AddNonvoter(raft.ServerID(name), want, 0, enqueueTimeout)); err != nil {
			c.log.Warn("failed to add a registered node as a follower, will retry", "node", name, "err", err)
		}
	}
}

// Recover has this manager decide again when too few are left for a majority. Somebody has said that gone are
// switched off and do not come back with their disks. They are removed, as managers and as nodes; then the leader
// decides about their guests as after any death.
//
// Each removal needs a majority of the managers that there were. So until the end of Recover the hosts that are gone
// seem to agree (absent). hamgr runs on meanwhile, as the replicas would be lost with it. Errors:
// core.ErrUnknownNode, ErrChanging, and when ctx ends why it has not worked.
func (c *Cluster) Recover(ctx context.Context, gone []string, cause string) error {
	a := &absent{names: map[raft.ServerID]bool{}}
	for _, name := range gone {
		a.names[raft.ServerID(name)] = true
	}
	found := 0
	for _, s := range c.raft.GetConfiguration().Configuration().Servers {
		switch {
		case a.names[s.ID]:
			found++
		case s.ID != raft.ServerID(c.cfg.Node):
			a.living = append(a.living, s)
		case s.Suffrage != raft.Voter:
			return fmt.Errorf("%s is not a manager", s.ID)
		}
	}
	if found < len(a.names) || a.names[raft.ServerID(c.cfg.Node)] {
		return fmt.Errorf("%w: %d of %v are other nodes of the cluster", core.ErrUnknownNode, found, gone)
	}
	c.borrowFromSurvivors(ctx, a.living)
	if !c.transport.absent.CompareAndSwap(nil, a) {
		return ErrChanging
	}
	defer c.transport.absent.Store(nil)
	for {
		err := c.remove(ctx, gone, cause)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			if doubt := a.doubt.Load(); doubt != nil && !c.IsLeader() {
				return *doubt
			}
			return err
		case <-c.ctx.Done():
			return ErrClosed
		case <-time.After(joinPause):
		}
	}
}

// remove takes away the votes of all first: Raft counts them for every other change. What was done by an
// earlier attempt is not done again.
func (c *Cluster) remove(ctx context.Context, gone []string, cause string) error {
	if _, err := c.LatestState(ctx); err != nil {
		return err
	}
	if err := c.adoptBorrowed(ctx); err != nil {
		return err
	}
	for _, name := range gone {
		if _, manager := c.machine.state.Load().Managers[name]; manager {
			if err := c.RemoveManager(ctx, name, cause); err != nil {
				return err
			}
		}
	}
	for _, name := range gone {
		if _, known := c.machine.state.Load().Nodes[name]; known {
			if err := c.Propose(ctx, core.Command{Kind: core.RemoveNode, Node: &core.Node{Name: name}, HostDown: true, Cause: cause}); err != nil {
				return err
			}
		}
	}
	return nil
}

// peers is Raft's transport.
type peers struct {
	*raft.NetworkTransport
	absent atomic.Pointer[absent] // nil, but during Recover

	incoming chan raft.RPC             // see incoming.go
	raft     atomic.Pointer[raft.Raft] // nil until Raft has started
	floor    atomic.Pointer[position]  // see floor.go
	log      *watchedLog

	transfers  atomic.Int32 // leadership transfers in progress; see resend.go
	abstaining sync.Map     // a bool for each raft.ServerID; see abstain.go
}

// absent are hosts that are gone for good. They seem to vote for this node if all that live do: one of these may
// know of decisions that this node has missed. They seem to have whatever it sends them.
type absent struct {
	names  map[raft.ServerID]bool
	living []raft.Server // the others, managers or not
	doubt  atomic.Pointer[error]
}

func (p *peers) absentee(id raft.ServerID) *absent {
	if a := p.absent.Load(); a != nil && a.names[id] {
		return a
	}
	return nil
}

func (p *peers) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, answer *raft.RequestPreVoteResponse) error {
	if err := p.log.unusable(); err != nil { // This node could not lead, and would only disturb the election.
		return err
	}
	if p.absentee(id) == nil {
		return p.NetworkTransport.RequestPreVote(id, to, q, answer)
	}
	answer.Term, answer.Granted = q.Term, true
	return nil
}

func (p *peers) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, answer *raft.RequestVoteResponse) error {
	a := p.absentee(id)
	if a == nil {
		return p.NetworkTransport.RequestVote(id, to, q, answer)
	}
	for _, s := range a.living {
		err := p.NetworkTransport.RequestVote(s.ID, s.Address, q, answer)
		if err == nil && !answer.Granted {
			err = fmt.Errorf("%s knows of newer decisions than this node", s.ID)
		} else if err != nil {
			err = fmt.Errorf("%s does not answer: %w", s.ID, err)
		}
		if err != nil {
			a.doubt.Store(&err)
			return err
		}
	}
	answer.Term, answer.Granted = q.Term, true
	return nil
}

func (p *peers) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if p.absentee(id) == nil {
		return p.NetworkTransport.AppendEntriesPipeline(id, to)
	}
	return nil, raft.ErrPipelineReplicationNotSupported
}
