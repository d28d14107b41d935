// Package clustertest replaces the managers in unit tests. A Cluster refuses and rewrites commands as a leader does, and
// fails the test if one leads to an illegal state. It has no heartbeats, so it vetoes no failover and decides nothing.
// A Stub applies no commands, and suits tests that need only a few fields of a state.
package clustertest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// Test is the part of testing.TB that a Cluster uses.
type Test interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// proposals records the proposed commands, and holds the errors that they are to get.
type proposals struct {
	mu       sync.Mutex // guards the fields below
	commands []core.Command
	failures []error
}

// Fail makes the next proposals return errs in turn, without any effect. The last one repeats until Fail is called
// again. A nil error lets a proposal pass.
func (p *proposals) Fail(errs ...error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures = errs
}

// Proposed returns the proposed commands, including those that were refused.
func (p *proposals) Proposed() []core.Command {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.commands)
}

// ProposedKinds returns the kinds of the proposed commands.
func (p *proposals) ProposedKinds() (kinds []core.Kind) {
	for _, command := range p.Proposed() {
		kinds = append(kinds, command.Kind)
	}
	return kinds
}

// ClearProposed empties the list of proposed commands.
func (p *proposals) ClearProposed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.commands = nil
}

func (p *proposals) record(command core.Command) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.commands = append(p.commands, command)
	if len(p.failures) > 0 {
		err = p.failures[0]
	}
	if len(p.failures) > 1 {
		p.failures = p.failures[1:]
	}
	return err
}

// Stub implements node.Cluster with a state that only the test changes. Its zero value accepts every command.
type Stub struct {
	proposals
	Current   core.State
	OnPropose func(core.Command) // may be nil
}

// State returns s.Current.
func (s *Stub) State() core.State { return s.Current }

// Watch returns a channel that never pulses.
func (*Stub) Watch() (changed <-chan struct{}, stop func()) { return nil, func() {} }

// Propose records a command without applying it.
func (s *Stub) Propose(_ context.Context, command core.Command) error {
	if s.OnPropose != nil {
		s.OnPropose(command)
	}
	return s.record(command)
}

// Cluster implements node.Cluster. It is safe for concurrent use.
type Cluster struct {
	proposals
	t Test

	mu       sync.Mutex // guards the fields below
	state    core.State
	watchers map[chan struct{}]bool
}

// New returns a cluster whose hosts run the current release, at 127.0.0.1, 127.0.0.2 and so on.
func New(t Test, hosts ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, watchers: map[chan struct{}]bool{}}
	c.state.Protections = map[string]core.Protection{}
	for i, name := range hosts {
		c.Register(name, fmt.Sprint("127.0.0.", i+1))
	}
	return c
}

// Register adds a host that runs the current release.
func (c *Cluster) Register(name, addr string) {
	c.t.Helper()
	c.Do("", core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: name, ID: name, Addr: addr, RunID: core.NewRunID(name)}})
}

// Protect takes a new guest to the protected phase, in generation 1.
func (c *Cluster) Protect(o core.Order, primary, backup string) {
	c.t.Helper()
	p := core.Protection{Order: o, Owner: core.Owner{Primary: primary, Backup: backup}}
	c.Do(o.Domain, core.Command{Kind: core.Protect, Protection: &p}, core.Command{Kind: core.Synced})
}

// Do proposes each command for the guest's current generation, and stops the test at the first error.
func (c *Cluster) Do(guest string, commands ...core.Command) {
	c.t.Helper()
	for _, command := range commands {
		command.Domain, command.Generation = guest, c.Guest(guest).Generation
		if err := c.Propose(context.Background(), command); err != nil {
			c.t.Fatalf("%s %s: %v", command.Kind, guest, err)
		}
	}
}

// Guest returns the current state of a guest.
func (c *Cluster) Guest(name string) core.Protection { return c.State().Protections[name] }

// Edit changes or adds a guest, as EditState does.
func (c *Cluster) Edit(guest string, change func(*core.Protection)) {
	c.EditState(func(s *core.State) {
		p := s.Protections[guest]
		change(&p)
		s.Protections[guest] = p
	})
}

// EditState changes the state without a command. If the result is illegal, the rules are not checked for as long as it
// stays so.
func (c *Cluster) EditState(change func(*core.State)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state = c.state.Clone()
	change(&c.state)
	c.notifyLocked()
}

// State returns the current state, which the caller must not modify.
func (c *Cluster) State() core.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

// Watch returns a channel that pulses after each change of the state, until stop is called.
func (c *Cluster) Watch() (changed <-chan struct{}, stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pulses := make(chan struct{}, 1)
	c.watchers[pulses] = true
	return pulses, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.watchers, pulses)
	}
}

// Propose applies a command, or returns the reason for its refusal.
func (c *Cluster) Propose(_ context.Context, command core.Command) error {
	if err := c.record(command); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, err := c.state.LogEntry(command, time.Now())
	if err != nil {
		return err
	}
	return c.applyLocked(entry)
}

// Apply stamps a log entry with the time and applies it without the leader's rewriting, which would make every
// failover provisional, for example. It does not count as a proposal.
func (c *Cluster) Apply(entry core.Command) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry.Time = time.Now().UTC()
	return c.applyLocked(entry)
}

func (c *Cluster) applyLocked(entry core.Command) error {
	before := c.state
	err := core.Apply(&c.state, c.state.Index+1, entry)
	if broken := c.state.CheckInvariants(); broken != nil && before.CheckInvariants() == nil {
		c.t.Errorf("after %s %s, %v", entry.Kind, entry.Domain, broken)
	}
	c.notifyLocked()
	return err
}

func (c *Cluster) notifyLocked() {
	for pulses := range c.watchers {
		wait.Notify(pulses)
	}
}
