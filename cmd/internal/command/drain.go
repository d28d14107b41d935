package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// drainResult is the output of hamgr drain.
type drainResult struct {
	Node   string `json:"node"`
	State  string `json:"state"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Guests and Replicas are the protected guests that were running on the host, or had their replica there.
	Guests   []string `json:"guests,omitempty"`
	Replicas []string `json:"replicas,omitempty"`
	// NotProtected lists those of Guests and Replicas that have no complete replica now.
	NotProtected []string `json:"not_protected,omitempty"`
	// Remaining lists the unprotected guests that are still running on the host.
	Remaining []string `json:"remaining,omitempty"`
	// Stopped describes the protected guests that are off or lost, and that stay on the host or have a replica there.
	Stopped []string `json:"stopped,omitempty"`
	// Exposure is the estimate, made beforehand, of each guest's time without a replica.
	Exposure map[string]int `json:"exposure_s,omitempty"`
	// Plan is the leader's prediction for each of Guests and Replicas.
	Plan []core.GuestPlan `json:"plan,omitempty"`
	// Consent is the harm that the drain may do. It is absent if the drain is not limited.
	Consent *core.Consent `json:"consent,omitempty"`
}

// backupGrace is how long the cluster may take to choose a new backup host before drain stops waiting for one.
const backupGrace = apiv1.StuckAfter

func (a *App) drain() *cobra.Command {
	var limit time.Duration
	var q apiv1.DrainRequest
	var dryRun, await bool
	var allowed allowance
	c := &cobra.Command{
		Use: "drain [<node>]", Args: cobra.MaximumNArgs(1),
		Short: "Move all guests and replicas off a host for maintenance",
		Long: `Move all protected guests and replicas off a host (by default, this one). The guests keep running,
except for those in restart mode that cannot be migrated. The host receives no new guests or replicas until you run
hamgr undrain. Unprotected guests are listed, but not moved.

The command first prints what will happen to each guest, and asks on a terminal before a guest is rebooted. Each guest
stays protected while its disks are copied (seeded) to its next backup host. The guests then take turns, and each is
without a replica only while its memory is copied.

The drain reboots a guest, or leaves it without a replica, only if the plan has announced that, or if you name the guest
with --allow-reboot or --allow-no-replica. Otherwise that guest waits, and you can repeat the command with those flags.

The command waits until the host is empty and the affected guests are protected again. It keeps waiting while a seed
fails, or while the other hosts are unsuitable for a guest's next replica. With only two hosts, the guests run without a
replica. If you interrupt the command, the drain continues; hamgr undrain cancels it.

With --until-restart, the host returns to service as soon as its daemon restarts, and nothing waits for new
replicas. The hamgr service uses this when the host shuts down or reboots. Without a terminal, such a drain is not
limited to its plan, unless you pass --only-allowed or an --allow flag.`,
		Example: `  hamgr drain h1 --dry-run
  hamgr drain h1
  hamgr undrain h1
  hamgr drain --until-restart h1`,
		ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			s, r, err := a.findDrained(cmd.Context(), args)
			if err != nil {
				return err
			}
			if err := allowed.check(s); err != nil {
				return err
			}

			// Nobody reads the plan of a host that is shutting down, and its guests must leave in any case.
			unattended := q.UntilRestart && !dryRun && !interactive(cmd) && !allowed.isSet()
			work := apiv1.Work{Drain: r.Node, UntilRestart: q.UntilRestart, NoSeed: q.NoSeed, Allowed: allowed.consent()}
			noPlan := a.planDrain(cmd.Context(), &r, s, work, unattended)
			if !unattended {
				r.Consent = allowed.consentTo(s, r.Plan)
			}
			if dryRun {
				return a.printDrainPlan(cmd.Context(), r, noPlan)
			}
			if err := a.confirmDrain(cmd, r, s, allowed, noPlan); err != nil {
				return err
			}

			q.Consent = r.Consent
			if err := a.Client().Drain(cmd.Context(), r.Node, q); err != nil {
				return err
			}
			ctx, cancel := a.withCopyTimeout(cmd.Context(), "", limit, nil)
			defer cancel()
			if err := a.waitUntilEmpty(ctx, r.Node, q.UntilRestart); err != nil {
				return err
			}
			r.State = "drained"
			a.warnAboutRemaining(cmd.Context(), &r)
			if !cmd.Flags().Changed("wait") {
				await = !q.UntilRestart
			}
			if err := a.checkReplicas(ctx, &r, await); err != nil {
				return err
			}
			return a.Print(r, func(w io.Writer) {
				if len(r.Stopped) > 0 {
					fmt.Fprintf(w, "%s is drained, but still holds %s. A guest moves only while it runs, "+
						"so run hamgr start before you erase this host.\n", r.Node, strings.Join(r.Stopped, ", "))
					return
				}
				fmt.Fprintln(w, r.Node, "is drained: no protected guests or replicas remain")
			})
		},
	}
	f := c.Flags()
	f.DurationVar(&limit, "timeout", 10*time.Minute, "how long to wait; the default restarts while a copy runs")
	f.BoolVar(&q.UntilRestart, "until-restart", false, "return the host to service when its daemon restarts")
	f.BoolVar(&await, "wait", true, "wait until the affected guests are protected again; off with --until-restart")
	f.BoolVar(&dryRun, "dry-run", false, "show what would be moved, without moving it")
	addNoSeedFlag(c, &q.NoSeed)
	allowed.addFlags(a, c)
	return WithYesFlag(c)
}

func (a *App) undrain() *cobra.Command {
	return &cobra.Command{
		Use: "undrain [node]", Short: "Return a drained host to service", Args: cobra.MaximumNArgs(1),
		Long:    "Return a drained host (by default, this one) to service.",
		Example: "  hamgr undrain\n  hamgr undrain h1", ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				s, err := a.statusOfThisHost(cmd.Context())
				if err != nil {
					return err
				}
				args = []string{s.Node}
			}
			if err := a.Client().Undrain(cmd.Context(), args[0]); err != nil {
				return err
			}
			return a.Printf(map[string]string{"node": args[0], "state": "in use"}, "%s is back in service\n", args[0])
		},
	}
}

// statusOfThisHost asks the host that the user has connected to, and never switches to another one.
func (a *App) statusOfThisHost(ctx context.Context) (apiv1.Status, error) {
	if a.ClientOnly {
		return apiv1.Status{}, apiv1.Failure(apiv1.CodeBadRequest, "run hamgr node list to see the hosts",
			"specify the host: this machine is not part of the cluster")
	}
	return a.Client().Pinned().Status(ctx)
}

// findDrained determines the host to drain, and what it holds.
func (a *App) findDrained(ctx context.Context, args []string) (s apiv1.Status, r drainResult, err error) {
	status := a.Client().Status
	if len(args) == 0 {
		status = a.statusOfThisHost
	}
	if s, err = status(ctx); err != nil {
		return s, r, err
	}
	r.Node, r.State = s.Node, "in use"
	if len(args) > 0 {
		r.Node = args[0]
	}
	i := slices.IndexFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == r.Node })
	switch {
	case i >= 0 && s.Nodes[i].Drained:
		r.State = "drained"
	case i < 0 && len(s.Nodes) > 0 && s.Known() == nil: // the list of nodes is complete, and lacks this one
		return s, r, s.NoSuchHost(r.Node)
	}
	r.Stopped = s.StoppedOn(r.Node)
	for _, p := range s.Protections {
		switch {
		case p.Phase == core.Off || p.Phase == core.Lost:
		case p.Primary == r.Node:
			r.Guests = append(r.Guests, p.Domain)
		case p.Backup == r.Node:
			r.Replicas = append(r.Replicas, p.Domain)
		}
	}
	return s, r, nil
}

// planDrain adds the leader's plan to r, or returns why there is none. With brief, it waits only a moment for the leader.
func (a *App) planDrain(ctx context.Context, r *drainResult, s apiv1.Status, w apiv1.Work, brief bool) (err error) {
	if len(r.Guests)+len(r.Replicas) == 0 && s.Known() == nil {
		return nil
	}
	if brief {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, time.Second)
		defer cancel()
	}

	r.Exposure = map[string]int{}
	if r.Plan, err = a.askForPlan(ctx, w); errors.Is(err, errNoPlanner) {
		r.Exposure = estimateDrain(s, w)
	}
	for _, p := range r.Plan {
		if p.ExposedSeconds > 0 {
			r.Exposure[p.Domain] = p.ExposedSeconds
		}
	}
	return err
}

// printDrainPlan is the dry run of a drain. It fails without a plan, unless the leader never makes any.
func (a *App) printDrainPlan(ctx context.Context, r drainResult, noPlan error) error {
	if errors.Is(noPlan, errNoPlanner) {
		a.warnf("%v", noPlan)
		a.showEstimates(r)
	} else if noPlan != nil {
		return noPlan
	}

	r.DryRun = true
	a.warnAboutRemaining(ctx, &r)
	return a.Print(r, func(w io.Writer) { showDrainPlan(w, r) })
}

// confirmDrain prints the plan. On a terminal, it asks before a reboot, and before it drains a host that was not named.
func (a *App) confirmDrain(cmd *cobra.Command, r drainResult, s apiv1.Status, allowed allowance, noPlan error) error {
	showPlans(a.ErrOut, r.Plan)
	questions := allowed.questions(r.Plan, core.Harm{Reboot: true})
	if noPlan != nil {
		a.showEstimates(r)
		questions = allowed.unknownReboots(s, func(p core.Protection) bool { return slices.Contains(r.Guests, p.Domain) })
	}
	if noPlan != nil || len(r.Plan) > 0 {
		a.warnAboutLimits(s, noPlan)
	}

	otherwise := ""
	if cmd.Flags().NArg() == 0 {
		otherwise = "All protected guests and replicas will be moved off " + r.Node + "."
	}
	return confirmHarm(cmd, questions, otherwise)
}

// showEstimates prints the times without a replica, for a drain without a plan.
func (a *App) showEstimates(r drainResult) {
	for _, guest := range slices.Sorted(maps.Keys(r.Exposure)) {
		exposed := time.Duration(r.Exposure[guest]) * time.Second
		fmt.Fprintf(a.ErrOut, "%s will run without a replica for about %s\n", guest, apiv1.Roughly(exposed))
	}
}

func showDrainPlan(w io.Writer, r drainResult) {
	fmt.Fprintf(w, "Guests to move off %s: %s\n", r.Node, cmp.Or(strings.Join(r.Guests, ", "), "none"))
	fmt.Fprintf(w, "Replicas to rebuild elsewhere: %s\n", cmp.Or(strings.Join(r.Replicas, ", "), "none"))
	if len(r.Stopped) > 0 {
		fmt.Fprintf(w, "Staying, because the guest is not running: %s\n", strings.Join(r.Stopped, ", "))
	}
	showPlans(w, r.Plan)
	fmt.Fprintln(w, "This was a dry run. Nothing was changed.")
}

// warnAboutRemaining warns about the unprotected guests on the host, which a drain does not move, and lists them in
// r.Remaining.
func (a *App) warnAboutRemaining(ctx context.Context, r *drainResult) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	all, err := a.allGuests(ctx)
	if err != nil {
		a.warnf("cannot check for unprotected guests on %s: %v", r.Node, err)
	}
	for _, g := range all {
		if g.Node == r.Node && g.Running && !g.Protected {
			r.Remaining = append(r.Remaining, g.Domain)
		}
	}
	if len(r.Remaining) > 0 {
		a.warnf("unprotected guests stay on %s and will stop if it shuts down: %s", r.Node,
			strings.Join(r.Remaining, ", "))
	}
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
		switch begun = begun || !d.InService; { // A node may answer before it has learned of the drain.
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
