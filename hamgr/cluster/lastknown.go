package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/hamgr/hamgr/hamgr/core"
)

// LastKnown returns State, unless this node has started and found no leader. Then it returns the state at the end of
// the local log, which may be outdated or contain entries that were never committed. It is for diagnosis only.
func (c *Cluster) LastKnown() core.State {
	if leader, _ := c.Leader(); leader != "" || c.State().Index > 0 {
		return c.State()
	}
	applied := c.machine.state.Load()
	o := &c.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	last := c.raft.LastIndex()
	if last == o.upTo {
		return o.replayed
	}
	m := newMachine(func(uint64, core.Event) {})
	m.publish(applied)
	// Entries between the last command and a snapshot may have been compacted. They do not change the state.
	if m.replay(c.store.logs, applied.Index+1, last, raft.ErrLogNotFound) != nil {
		return *m.state.Load()
	}
	o.replayed, o.upTo = *m.state.Load(), last
	return o.replayed
}
