package guest

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/move"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// snapshotJob creates a snapshot, reverts to one or deletes one. It has the request checked, moves the guest to its
// images, suspends its replication for the change, and waits until it has a replica again.
type snapshotJob struct {
	soloJob
	request       apiv1.SnapshotChangeRequest
	freezeTimeout time.Duration
	dryRun, force bool
}

func (j *snapshotJob) run(cmd *cobra.Command) error {
	ctx, check := cmd.Context(), j.request
	check.DryRun = true
	plan, err := j.Client().ChangeSnapshot(ctx, j.guest, check)
	if err != nil {
		return err
	}
	before, err := j.prepare(cmd, plan)
	if err != nil {
		return err
	}
	if j.dryRun {
		return j.Print(plan, func(io.Writer) {})
	}

	var result apiv1.SnapshotChange
	change := func() (err error) {
		result, err = j.follow(ctx)
		return err
	}
	if before.Phase == core.Off || before.Phase == core.Lost {
		err = change()
	} else {
		err = withoutSoloStatus(j.during(ctx, before, change))
	}
	if err != nil {
		return err
	}

	unprotected := j.awaitReplica(ctx, before, result)
	if err := j.Print(result, func(w io.Writer) { showSnapshotChange(w, result) }); err != nil {
		return err
	}
	return unprotected
}

// prepare prints the plan, asks for confirmation, and moves the guest to its images. It returns the protection there.
func (j *snapshotJob) prepare(cmd *cobra.Command, plan apiv1.SnapshotChange) (core.Protection, error) {
	ctx := cmd.Context()
	p, err := j.GuestStatus(ctx, j.guest)
	if err != nil {
		return p.Protection, err
	}
	visit := move.Visit{Guest: j.guest, To: plan.Node, Limit: j.timeout}
	steps, away := move.NewSteps(j.App), p.Primary != plan.Node
	if away {
		fmt.Fprintf(j.ErrOut, "%s is on %s, and first moves to its images on %s\n", j.guest, p.Primary, plan.Node)
		if err := steps.PlanVisit(ctx, &visit); err != nil {
			return p.Protection, err
		}
	}
	fmt.Fprintln(j.ErrOut, command.SingleLine(describeSnapshotPlan(plan, p.Phase != core.Off)))
	if j.dryRun {
		return p.Protection, nil
	}

	question := map[string]string{
		apiv1.SnapshotRevert: "All changes since then will be lost.", apiv1.SnapshotDelete: "That cannot be undone.",
	}[plan.Action]
	if err := visit.Confirm(cmd, question); err != nil || !away {
		return p.Protection, err
	}
	if err := steps.Visit(ctx, visit); err != nil {
		return p.Protection, err
	}
	p, err = j.GuestStatus(ctx, j.guest)
	return p.Protection, err
}

func describeSnapshotPlan(plan apiv1.SnapshotChange, runs bool) string {
	s := plan.Snapshot
	text := fmt.Sprintf("%s will get the snapshot %s (%s)", plan.Domain, s.Name, snapshotKind(s))
	switch taken := s.Time.Local().Format(command.TimeLayout); {
	case plan.Action == apiv1.SnapshotRevert:
		text = fmt.Sprintf("%s will return to the snapshot %s of %s (%s)", plan.Domain, s.Name, taken, snapshotKind(s))
	case plan.Action == apiv1.SnapshotDelete:
		text = fmt.Sprintf("%s will lose the snapshot %s of %s (%s)", plan.Domain, s.Name, taken, snapshotKind(s))
	case s.Memory:
		text += ", and is paused for that"
	}
	if plan.Running && !runs {
		text += ", and is started"
	}
	if runs || plan.Running {
		text += "; it has no replica until that is done and it has been copied again"
	}
	return text
}

// follow starts the change, and shows its progress until it is done. The guest's host limits each step.
func (j *snapshotJob) follow(ctx context.Context) (apiv1.SnapshotChange, error) {
	q := j.request
	c, err := j.Client().ChangeSnapshot(ctx, j.guest, q)
	for err == nil && !c.Done {
		merging, step := c.Merging, map[string]string{
			apiv1.SnapshotCreate: "taking", apiv1.SnapshotRevert: "reverting to", apiv1.SnapshotDelete: "deleting",
		}[q.Action]+" the snapshot"
		if merging {
			step = "merging its overlays into its images"
		}
		bar := j.Progress(j.guest + ": " + step)
		for err == nil && !c.Done && c.Merging == merging {
			bar.Set(c.Bytes, c.Total)
			if err = wait.Sleep(ctx, command.PollInterval); err == nil {
				q.ID = c.ID
				c, err = j.poll(ctx, q)
			}
		}
		bar.End()
	}
	if ctx.Err() != nil {
		return c, apiv1.Failure(apiv1.CodeFailed, "see hamgr snapshot list "+shell.Arg(j.guest),
			"interrupted; a step that has begun continues in the background")
	}
	return c, err
}

// poll asks for the progress of the change. It outlasts an election, because a failure would end the solo period early.
func (j *snapshotJob) poll(ctx context.Context, q apiv1.SnapshotChangeRequest) (c apiv1.SnapshotChange, err error) {
	wait.Within(ctx, soloTimeout, 5*command.PollInterval, func() bool {
		c, err = j.Client().ChangeSnapshot(ctx, j.guest, q)
		return q.ID == "" || command.ExitCode(err) != command.ExitUnreachable
	})
	return c, err
}

// awaitReplica waits until the guest has a replica of its new state, unless it had none before.
func (j *snapshotJob) awaitReplica(ctx context.Context, before core.Protection, c apiv1.SnapshotChange) error {
	if !c.Running {
		j.awaitSecondCopy(ctx, before)
		return nil
	}
	if before.Phase == core.Solo && before.Backup == "" && c.Action != apiv1.SnapshotRevert || before.Alone.After(time.Now()) {
		return nil
	}

	ctx, cancel := j.WithCopyTimeout(ctx, j.guest, j.timeout, nil)
	defer cancel()
	unprotected := func(core.Protection) error {
		return apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(j.guest), "%s is not protected again yet", j.guest)
	}
	fmt.Fprintf(j.ErrOut, "%s: waiting for its new replica\n", j.guest)
	hasRun := false
	_, err := j.AwaitGuest(ctx, before, unprotected, func(p apiv1.ProtectionStatus) (bool, error) {
		if p.Generation <= before.Generation {
			return false, nil
		}
		if p.Phase == core.Lost {
			return true, unprotected(p.Protection)
		}
		// A reverted guest is off for a moment. One that goes off after its copy has begun was shut down.
		hasRun = hasRun || p.Phase == core.Syncing
		return p.Phase == core.Protected || hasRun && p.Phase == core.Off, nil
	})
	return err
}

func showSnapshotChange(w io.Writer, c apiv1.SnapshotChange) {
	name := command.SingleLine(c.Snapshot.Name)
	switch c.Action {
	case apiv1.SnapshotCreate:
		fmt.Fprintf(w, "%s has the snapshot %s on %s (%s)\n", c.Domain, name, c.Node, snapshotKind(c.Snapshot))
	case apiv1.SnapshotRevert:
		fmt.Fprintf(w, "%s is at the snapshot %s, on %s\n", c.Domain, name, c.Node)
	default:
		fmt.Fprintf(w, "%s no longer has the snapshot %s\n", c.Domain, name)
	}
	if c.NotFrozen != "" {
		fmt.Fprintln(w, "Its disks are as after a power cut, because its file systems were not frozen:", command.SingleLine(c.NotFrozen))
	}
	for _, warning := range c.Warnings {
		fmt.Fprintln(w, "warning:", command.SingleLine(warning))
	}
}
