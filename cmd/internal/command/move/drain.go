package move

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// shutdownRequestTimeout is how long a host that is shutting down tries to begin its drain. Tests shorten it.
var shutdownRequestTimeout = apiv1.StuckAfter

// drainResult is the output of hamgr drain.
type drainResult struct {
	Node   string `json:"node"`
	State  string `json:"state"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Guests and Replicas are the protected guests that were on the host, or had their replica there.
	Guests   []string `json:"guests,omitempty"`
	Replicas []string `json:"replicas,omitempty"`
	// NotProtected lists those of Guests and Replicas that have no complete replica now.
	NotProtected []string `json:"not_protected,omitempty"`
	// Remaining lists the unprotected guests that are still running on the host.
	Remaining []string `json:"remaining,omitempty"`
	// Stopped describes the protected guests that are off or lost, and that stay on the host or have a replica there.
	Stopped []string `json:"stopped,omitempty"`
	// LeftBehind lists the own images and the snapshots on the host. It is absent with --until-restart.
	LeftBehind []apiv1.LeftBehind `json:"left_behind,omitempty"`
	// Exposure is the estimate, made beforehand, of each guest's time without a replica.
	Exposure map[string]int `json:"exposure_s,omitempty"`
	// Plan is the leader's prediction for each of Guests and Replicas.
	Plan []core.GuestPlan `json:"plan,omitempty"`
	// Consent is the harm that the drain may do. It is absent if the drain is not limited.
	Consent *core.Consent `json:"consent,omitempty"`
}

func (a *app) drain() *cobra.Command {
	var limit time.Duration
	var q apiv1.DrainRequest
	var dryRun, await bool
	var allowed allowance
	c := &cobra.Command{
		Use: "drain [<node>]", Args: cobra.MaximumNArgs(1),
		Short: "Move all guests and replicas off a host for maintenance",
		Long: `Move all protected guests and replicas off a host (by default, this one), which receives no new ones
until hamgr undrain. Unprotected guests are only listed. Each guest stays protected while its disks are copied (seeded),
and lacks a replica only while its memory is copied. With only two hosts, guests run without a replica.
Stopped guests move too, without being started. The guests' own images and snapshots stay on the host.

The command first prints its plan, and asks before a guest is rebooted or left without a replica. Without a terminal,
these need their --allow flag or --yes. A guest that would need an unannounced reboot or loss of its replica waits until
you repeat the command with that flag.

The command waits until the host is empty and the guests are protected again, even while a seed fails or no host is
suitable. If you interrupt it, the drain continues; hamgr undrain cancels it.

The hamgr service uses --until-restart --yes when the host shuts down. Such a drain is not limited to its plan, unless
you add --only-allowed or an --allow flag.`,
		Example: `  hamgr drain h1 --dry-run
  hamgr drain h1`,
		ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			// A drain during shutdown runs unattended. It is not limited, because the guests must leave anyway.
			unattended := q.UntilRestart && !dryRun && command.Yes(cmd) && !allowed.isSet()
			requesting := cmd.Context()
			if unattended { // The guests cannot shut down while this command waits for a daemon that hangs.
				var cancel func()
				requesting, cancel = context.WithTimeout(requesting, shutdownRequestTimeout)
				defer cancel()
			}
			s, r, err := a.findDrained(requesting, args, unattended)
			if err != nil {
				return err
			}
			if err := allowed.check(s); err != nil {
				return err
			}

			work := apiv1.Work{
				Drain: r.Node, UntilRestart: q.UntilRestart, NoSeed: q.NoSeed, KeepStopped: q.KeepStopped,
				Allowed: allowed.consent(),
			}
			noPlan := a.planDrain(cmd.Context(), &r, s, work, unattended)
			if !unattended {
				r.Consent = allowed.consentTo(r.Plan)
			}
			if !q.UntilRestart {
				a.noteLeftBehind(cmd.Context(), &r, s)
			}
			if dryRun {
				return a.printDrainPlan(cmd.Context(), r, noPlan)
			}
			if err := a.confirmDrain(cmd, r, allowed, noPlan); err != nil {
				return err
			}

			q.Consent = r.Consent
			if err := a.Client().Drain(requesting, r.Node, q); err != nil {
				return err
			}
			ctx, cancel := a.WithCopyTimeout(cmd.Context(), "", limit, nil)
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
			return a.Print(r, func(w io.Writer) { showDrained(w, r, q) })
		},
	}
	f := c.Flags()
	f.DurationVar(&limit, "timeout", 10*time.Minute, "how long to wait; the default is extended during a sync")
	f.BoolVar(&q.UntilRestart, "until-restart", false, "return the host to service when its daemon restarts")
	f.BoolVar(&await, "wait", true, "wait until the affected guests are protected again; off with --until-restart")
	f.BoolVar(&dryRun, "dry-run", false, "show what would be moved, without moving it")
	f.BoolVar(&q.KeepStopped, "keep-stopped", false, "leave stopped guests and their replicas in place, as --until-restart does")
	addNoSeedFlag(c, &q.NoSeed)
	allowed.addFlags(a, c)
	return command.WithYesFlag(c)
}
