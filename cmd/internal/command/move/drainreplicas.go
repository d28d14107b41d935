package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// backupGrace is how long the cluster may take to choose a new backup host before drain stops waiting for one.
const backupGrace = apiv1.StuckAfter

// pending returns the affected guests that are running without a complete replica, or are lost.
func (r drainResult) pending(s apiv1.Status) []apiv1.ProtectionStatus {
	return slices.DeleteFunc(slices.Clone(s.Protections), func(p apiv1.ProtectionStatus) bool {
		affected := slices.Contains(r.Guests, p.Domain) || slices.Contains(r.Replicas, p.Domain)
		return !affected || p.Phase == core.Protected || p.Phase == core.Off
	})
}

func gettingReplica(p apiv1.ProtectionStatus) bool {
	return p.Phase == core.Syncing || p.Phase == core.Recovering
}

// mayGetReplica reports whether a guest runs without a replica (solo), and some host could still hold one.
func mayGetReplica(s apiv1.Status, p apiv1.ProtectionStatus) bool {
	return p.Phase == core.Solo && slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
		return n.Usable() && n.Name != p.Primary && n.State != apiv1.NodeSilent
	})
}

func (a *app) warnUnprotected(r *drainResult, pending []apiv1.ProtectionStatus) {
	for _, p := range pending {
		r.NotProtected = append(r.NotProtected, p.Domain)
		a.Warnf("%s is not protected now (%s) and would not survive a failure of %s; %s",
			p.Domain, p.Phase, p.Primary, command.SeeExplain(p.Domain))
	}
}

// describePending lists guests, each with the flush for which it waits.
func describePending(pending []apiv1.ProtectionStatus) string {
	names := command.ProtectedNames(pending)
	for i, p := range pending {
		if why := p.AwaitedFlush(); why != "" {
			names[i] += " (" + why + ")"
		}
	}
	return strings.Join(names, ", ")
}

// checkReplicas warns about each affected guest that is not protected. With await, it first waits for as long as any of
// them is getting a new replica. It gives up if no host could hold one, or if none has been started for backupGrace.
func (a *app) checkReplicas(ctx context.Context, r *drainResult, await bool) error {
	shown, progressAt := "", time.Now()
	status := a.LoadedStatus
	if !await {
		status = a.localStatus
	}
	for {
		s, err := status(ctx)
		if err != nil && !await {
			a.Warnf("cannot check whether the guests are protected again: %v", err)
			return nil
		}
		if err == nil {
			r.Stopped = s.StoppedOn(r.Node)
		}
		pending := r.pending(s)
		if slices.ContainsFunc(pending, gettingReplica) {
			progressAt = time.Now()
		}
		replicaPossible := slices.ContainsFunc(pending, func(p apiv1.ProtectionStatus) bool {
			return gettingReplica(p) || mayGetReplica(s, p)
		})
		giveUp := !replicaPossible || time.Since(progressAt) > backupGrace
		switch names := describePending(pending); {
		case err == nil && (giveUp || !await):
			a.warnUnprotected(r, pending)
			return nil
		case err == nil && names != shown:
			shown = names
			fmt.Fprintf(a.ErrOut, "%s is drained; waiting for new replicas of %s\n", r.Node, shown)
		case err != nil && ctx.Err() == nil && time.Since(progressAt) > backupGrace:
			return fmt.Errorf("%s is drained, but cannot check whether its guests are protected again: %w", r.Node, err)
		}
		if wait.Sleep(ctx, 2*command.PollInterval) != nil {
			return apiv1.Failure(apiv1.CodeFailed, "run hamgr status --wait before you take another host down",
				"%s is drained, but not all guests are protected again yet: %s", r.Node,
				cmp.Or(shown, "status unknown"))
		}
	}
}

// localStatus returns the status that the node knows without asking the leader, which is busy if all hosts shut down.
func (a *app) localStatus(ctx context.Context) (apiv1.Status, error) {
	s, err := client.Get[apiv1.Status](ctx, a.Client(), "/v1/status?local")
	if err != nil {
		return s, err
	}
	return s, s.Known()
}
