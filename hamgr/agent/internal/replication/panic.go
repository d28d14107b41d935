package replication

import (
	"errors"

	"github.com/hamgr/hamgr/hamgr/core"
)

var errPanicked = errors.New("its kernel panicked, and its on_crash action needs its memory")

// watchPanics ends the session if the guest's kernel panics and its on_crash action needs its memory.
func (c *checkpoints) watchPanics() {
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.events.Panics():
			var err error // on_crash may have changed during the session.
			c.panicked, err = c.node.Libvirt.Inspect(c.ctx, c.policy.Domain)
			if err == nil && c.panicked.KeepsMemory() {
				c.abort(errPanicked)
				return
			}
		}
	}
}

// preserveMemory performs that action, which libvirt cannot do during a session.
func (c *checkpoints) preserveMemory() {
	c.cluster.Report(c.command(core.Trouble, errPanicked.Error()), nil)
	if err := c.node.Libvirt.PreserveCrashMemory(c.lifetime, c.panicked); err != nil {
		c.log.Warn("the guest's kernel panicked, and the memory for its on_crash action may be lost", "err", err)
	}
}
