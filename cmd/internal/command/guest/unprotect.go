package guest

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *app) unprotect() *cobra.Command {
	var force bool
	var move apiv1.DiskMoveRequest
	cmd := &cobra.Command{
		Use: "unprotect <guest> ...", Short: "Stop protecting guests", Args: cobra.MinimumNArgs(1),
		Example: "  hamgr unprotect web1\n  hamgr unprotect web1 --disks /var/lib/libvirt/images",
		Long: `Stop protecting guests and delete their replicas. They keep running. If one is not protected, nothing is
changed.

After a failover or a move, a guest runs from hamgr's raw files. --disks moves them as hamgr disks --move does, and
overwrites no other files. A guest with overlays on shared storage must be running, so that they can be merged.`,
		ValidArgsFunction: a.CompleteProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				if err := a.checkAllProtected(cmd.Context(), args); err != nil {
					return err
				}
			}
			return a.ForEachGuest(cmd, args, func(shared *command.App, guest string) error {
				return (&app{shared}).unprotectOne(cmd, guest, force, move)
			})
		},
	}

	addMoveFlags(cmd, "disks", &move)
	cmd.Flags().BoolVar(&force, "force", false,
		"proceed even if the host is unreachable, the copies have diverged, the replica is the only usable copy "+
			"or the guest is off with writes that its images lack")
	return command.WithYesFlag(cmd)
}

// checkAllProtected returns an error unless all guests are protected.
func (a *app) checkAllProtected(ctx context.Context, guests []string) error {
	s, err := a.Client().Status(ctx)
	if err == nil {
		err = s.Known()
	}
	if err != nil {
		return err
	}
	var problems []*apiv1.Error
	for _, guest := range guests {
		if _, err := s.Guest(guest); err != nil && len(problems) < maxPlanProblems {
			problems = append(problems, apiv1.AsError(err))
		}
	}
	return planError(problems)
}

func (a *app) unprotectOne(cmd *cobra.Command, guest string, force bool, move apiv1.DiskMoveRequest) error {
	var before apiv1.ProtectionStatus
	if command.Interactive(cmd) { // The lookup is skipped if there would be no prompt.
		before, _ = a.GuestStatus(cmd.Context(), guest) // The request itself reports any error.
	}
	warned := a.warnOfLostWrites(before.Protection)
	if force || before.Phase == core.Lost { // The replica of a lost guest may be its last copy.
		err := command.Confirm(cmd, "The replica of %s will be deleted. It may be the only copy.", guest)
		if err != nil {
			return err
		}
	}

	if move.Dir != "" {
		if _, err := a.planMove(cmd.Context(), guest, move); err != nil {
			return err
		}
	}

	p, err := a.mergeAndUnprotect(cmd.Context(), guest, force)
	if err != nil {
		return err
	}
	p.Domain = guest
	if !warned {
		a.warnOfLostWrites(p)
	}
	var moved apiv1.DiskMove
	if move.Dir != "" {
		if moved, err = a.moveDisks(cmd.Context(), p.Domain, move); err != nil {
			return fmt.Errorf("%s is no longer protected, but its disks were not moved: %w", p.Domain, err)
		}
	} else if p.Disks {
		if moved, err = a.returnToOwnImages(cmd.Context(), p.Domain); err != nil {
			return fmt.Errorf("%s is no longer protected, but its overlays are not merged yet: %w", p.Domain, err)
		}
	}

	return a.Print(p, func(w io.Writer) {
		fmt.Fprintln(w, p.Domain, "is no longer protected")
		if move.Dir != "" || len(moved.Disks) > 0 {
			showMoved(w, moved)
		}
		if move.Dir == "" && p.Disks {
			a.showDisksInDiskDir(cmd.Context(), w, p.Domain)
		}
		if p.Autostart {
			fmt.Fprintln(w, "hamgr is restoring its libvirt autostart, which was off during the protection. "+
				"If you do not want that, run virsh autostart --disable once virsh dominfo shows it enabled.")
		}
		if p.Shared != "" && !p.CopyShared { // its writes to shared storage went to overlays
			a.showMerge(cmd.Context(), w, p)
		}
		if p.Disks {
			a.showLeftBehind(cmd.Context(), w, p.Domain, apiv1.UnusedSetAside)
		}
	})
}

// mergeAndUnprotect ends a protection. If a guest that is off has overlays on top of its own images, it merges them first.
func (a *app) mergeAndUnprotect(ctx context.Context, guest string, force bool) (core.Protection, error) {
	p, err := a.Client().Unprotect(ctx, guest, force)
	if !command.HasCode(err, apiv1.CodeConflict) {
		return p, err
	}
	asking, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	if g, _ := a.Client().Disks(asking, guest, nil); !g.MergesWhileOff() { // Without an answer, the refusal stands.
		return p, err
	}
	if _, err := a.moveDisks(ctx, guest, apiv1.DiskMoveRequest{Merge: true}); err != nil {
		return p, fmt.Errorf("%s stays protected, because its overlays were not merged: %w", guest, err)
	}
	return a.Client().Unprotect(ctx, guest, force)
}

// returnToOwnImages merges the overlays on top of a running guest's own images. If its host does not respond, that host
// merges them later by itself.
func (a *app) returnToOwnImages(ctx context.Context, guest string) (apiv1.DiskMove, error) {
	asking, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	if g, _ := a.Client().Disks(asking, guest, nil); !g.Running || !slices.ContainsFunc(g.Disks, apiv1.DiskFile.IsOverOwnImage) {
		return apiv1.DiskMove{}, nil
	}
	return a.moveDisks(ctx, guest, apiv1.DiskMoveRequest{Merge: true})
}

// showMerge says what becomes of the overlays of a guest whose protection p has ended.
func (a *app) showMerge(ctx context.Context, w io.Writer, p core.Protection) {
	ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	running := p.Phase != core.Off && p.Phase != core.Lost
	if g, err := a.Client().Disks(ctx, p.Domain, nil); err == nil {
		if !slices.ContainsFunc(g.Disks, apiv1.DiskFile.IsOverlay) {
			return
		}
		running = g.Running
	}

	if !running {
		fmt.Fprintf(w, "Its writes to %s have not been merged into the shared images, because it is off. "+
			"Start it on %s to merge them, and on no other host before that.\n", p.Shared, p.Primary)
		return
	}
	fmt.Fprintf(w, "Its writes to %s are being merged into the shared images. "+
		"Keep it and its host running until virsh domblklist shows those images again.\n", p.Shared)
	fmt.Fprintln(w, "The merge waits while the storage is unreachable, or while another host holds a lock "+
		"on the images. hamgr status shows a warning in that case.")
}

// warnOfLostWrites prints the warning about the end of a protection, and reports whether there is one.
func (a *app) warnOfLostWrites(p core.Protection) bool {
	warning := apiv1.UnprotectWarning(p)
	if warning != "" {
		a.Warnf("%s", warning)
	}
	return warning != ""
}

// showDisksInDiskDir lists the guest's disks in disk_dir. It prints nothing if the host does not respond in time.
func (a *app) showDisksInDiskDir(ctx context.Context, w io.Writer, guest string) {
	ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
	defer cancel()
	g, _ := a.Client().Disks(ctx, guest, nil)
	if slices.ContainsFunc(g.Disks, apiv1.DiskFile.IsOverOwnImage) {
		fmt.Fprintf(w, "Its overlays have not been merged into its own images. Start it on %s, or run hamgr disks %s --merge.\n",
			g.Node, shell.Arg(guest))
	}
	// Keep only the raw images that hamgr has created (Own). Its other files are overlays, which are merged.
	images := slices.DeleteFunc(g.Disks, func(d apiv1.DiskFile) bool { return !d.Own || d.Format != "raw" })
	for _, d := range images {
		fmt.Fprintf(w, "Its disk %s is %s on %s.\n", d.Target, d.Newest, g.Node)
	}
	if len(images) > 0 {
		fmt.Fprintf(w, "To move its disks elsewhere in their original format, run hamgr disks %s --move POOL.\n",
			shell.Arg(guest))
	}
}
