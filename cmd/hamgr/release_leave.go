package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

// leaveTimeout is how long the other managers may take to remove this host's vote. They may be leaving too.
// Tests shorten it.
var leaveTimeout = 15 * time.Second

// leaveRetry is the pause between two attempts.
const leaveRetry = 500 * time.Millisecond

// warnAboutCopies names the guests of other hosts that may depend on a copy on this host, which is about to leave.
func (r *releaser) warnAboutCopies(s apiv1.Status) {
	for _, p := range s.Protections {
		alive := slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
			return n.Name == p.Primary && n.State == apiv1.NodeAlive
		})
		if what := p.NeedsCopyOn(s.Node, alive); what != "" {
			fmt.Fprintf(r.app.ErrOut, "warning: this host holds %s. Its files stay in %s, but the cluster cannot use "+
				"them until hamgr runs here again.\n", what, r.cfg.DiskDir)
		}
	}
}

// leave gives up this host's vote, so that the other managers keep their quorum without it. Removing a manager by hand
// normally turns off the automatic selection of managers. To avoid that, the host is first marked as shutting down.
// A failure is no error, because it is to be expected when all hosts are being removed.
func (r *releaser) leave(ctx context.Context, s apiv1.Status) {
	managers := slices.DeleteFunc(slices.Clone(s.Nodes), func(n apiv1.NodeStatus) bool { return !n.Manager })
	// There is nothing to do if this host is the only manager, or is not a manager.
	if len(managers) < 2 || !slices.ContainsFunc(managers, func(n apiv1.NodeStatus) bool { return n.Name == s.Node }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	c, outcome := r.app.Client(), "no longer votes"
	err := wait.Until(ctx, leaveRetry, func() bool { // The managers change only one vote at a time.
		err := c.Drain(ctx, s.Node, apiv1.DrainRequest{UntilRestart: true})
		if err == nil {
			_, err = c.RemoveManager(ctx, s.Node)
		}
		return err == nil
	})
	if err != nil {
		outcome = "keeps its vote"
	}
	fmt.Fprintf(r.app.ErrOut, "%s %s. If other hosts stay in the cluster, run hamgr node remove %[1]s on one of them.\n",
		s.Node, outcome)
}
