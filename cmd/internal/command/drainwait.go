package command

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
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
		return n.Usable() && n.Name != p.Primary && n.State != "silent"
	})
}

func (a *App) warnUnprotected(r *drainResult, pending []apiv1.ProtectionStatus) {
	for _, p := range pending {
		r.NotProtected = append(r.NotProtected, p.Domain)
		a.warnf("%s is not protected now (%s) and would not survive a failure of %s; %s",
			p.Domain, p.Phase, p.Primary, seeExplain(p.Domain))
	}
}

// waitUntilEmpty waits for the host to become empty, and prints what is left. If the host is shutting down, it must
// also hand over leadership, and the wait fails if no other host takes its guests: all hosts may be shutting down.
func (a *App) waitUntilEmpty(ctx context.Context, node string, shuttingDown bool) error {
	w := watcher[apiv1.Drained]{app: a, path: "/v1/nodes/" + url.PathEscape(node) + "/drain"}
	if shuttingDown {
		w.query = url.Values{"until-restart": {""}}
	}
	w.fromStatus = apiv1.WatchDrained(node, shuttingDown,
		func(s apiv1.Status) []string { return a.leftoverCopies(ctx, s, node) })
	narrate, undrain, begun := a.newNarrator(), "hamgr undrain "+shell.Arg(node), false
	_, err := w.until(ctx, func(last apiv1.Drained) error {
		return apiv1.Failure(apiv1.CodeFailed, "run hamgr explain for each guest, or cancel the drain with "+undrain,
			"%s is not empty yet: %s", node, strings.Join(last.Left, ", "))
	}, func(d apiv1.Drained) (bool, error) {
		left := strings.Join(d.Left, ", ")
		begun = begun || !d.InService // A node may answer before it has learned of the drain.
		switch {
		case d.Empty:
			return true, nil
		case d.InService && begun:
			return true, apiv1.Failure(apiv1.CodeFailed, seeEvents, "the drain of %s was cancelled: %s", node, left)
		case d.Stuck:
			return true, apiv1.Failure(apiv1.CodeFailed, "run hamgr explain for each guest",
				"cannot drain %s, because no other host is available: %s", node, left)
		}
		narrate(append([]string{node + ": " + left}, d.Seeds...)...)
		for _, why := range d.Stays {
			narrate(fmt.Sprintf("%s: %s; to cancel the drain, run %s", node, why, undrain))
		}
		return false, nil
	})

	return err
}

// leftoverCopies lists the copies that guests have left on a node after moving away. It is the fallback for older
// nodes, which report only their own copies, so it finds none unless the command is connected to that node.
func (a *App) leftoverCopies(ctx context.Context, s apiv1.Status, node string) (left []string) {
	if s.Node != node {
		return nil
	}
	for _, p := range s.Protections {
		if apiv1.IsCopy(a.Client().Domain(ctx, p.Domain, s.Index)) {
			left = append(left, "a copy of "+p.Domain)
		}
	}
	return left
}

// checkReplicas warns about each affected guest that is not protected. With await, it first waits for as long as any of
// them is getting a new replica. It gives up if no host could hold one, or if none has been started for backupGrace.
func (a *App) checkReplicas(ctx context.Context, r *drainResult, await bool) error {
	shown, progressAt := "", time.Now()
	for {
		s, err := a.loadedStatus(ctx)
		if err != nil && !await {
			a.warnf("cannot check whether the guests are protected again: %v", err)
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
		switch names := strings.Join(protectedNames(pending), ", "); {
		case err == nil && (giveUp || !await):
			a.warnUnprotected(r, pending)
			return nil
		case err == nil && names != shown:
			shown = names
			fmt.Fprintf(a.ErrOut, "%s is drained; waiting for new replicas of %s\n", r.Node, shown)
		case err != nil && ctx.Err() == nil && time.Since(progressAt) > backupGrace:
			return fmt.Errorf("%s is drained, but cannot check whether its guests are protected again: %w", r.Node, err)
		}
		if wait.Sleep(ctx, 2*pollInterval) != nil {
			return apiv1.Failure(apiv1.CodeFailed, "run hamgr status --wait before you take another host down",
				"%s is drained, but not all guests are protected again yet: %s", r.Node, cmp.Or(shown, "status unknown"))
		}
	}
}
