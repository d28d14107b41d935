package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

func (a *App) disks() *cobra.Command {
	var useNewest, keepOlder bool
	var moveDir, keepHost string
	c := &cobra.Command{
		Use: "disks <guest>", GroupID: "Guests", Short: "List the copies of a guest's disks, or choose one",
		Long: `List every copy of a guest's disks with its host, state and position, and the files that the guest last
ran from. A host that cannot be asked is listed as unknown. Disks in disk_dir that were detached from the guest are
listed with their size, and stay until you delete them.

If the guest has run on two hosts, for example after hamgr release, its copies have diverged. Use --keep to choose the
one to continue from. The other copy stays on disk until you delete it.

After a failover, a guest runs from files in disk_dir. If a configuration tool then redefines the guest with its
original files, the next start would use outdated data. --use-newest points the definition at the newest files again.
--keep-older accepts the files in the definition as the newest, for example after you have restored a backup.

--move moves the disks of an unprotected guest out of disk_dir while it runs, like hamgr unprotect --disks.`,
		Example: "  hamgr disks web1\n  hamgr disks web1 --keep h2\n  hamgr disks web1 --use-newest",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: a.completeOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("keep") {
				return a.keepCopy(cmd, args[0], keepHost)
			}
			if moveDir != "" {
				m, err := a.moveDisks(cmd.Context(), args[0], moveDir)
				if err != nil {
					return err
				}
				return a.Print(m, func(w io.Writer) { showMoved(w, m) })
			}
			var q *apiv1.DisksRequest // nil only lists the disks
			if useNewest || keepOlder {
				q = &apiv1.DisksRequest{KeepOlder: keepOlder}
			}
			g, err := a.Client().Disks(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			return a.Print(g, func(w io.Writer) { showDisks(w, g) })
		},
	}
	c.Flags().StringVar(&keepHost, "keep", "", "continue from the diverged copy on this `host`")
	c.Flags().BoolVar(&useNewest, "use-newest", false, "point the guest's definition at its newest disks")
	c.Flags().BoolVar(&keepOlder, "keep-older", false, "accept the disks that the guest has now as its newest")
	c.Flags().StringVar(&moveDir, "move", "",
		"move the disks out of disk_dir, into this `directory` on the guest's host")
	c.MarkFlagsMutuallyExclusive("keep", "use-newest", "keep-older", "move")
	_ = c.RegisterFlagCompletionFunc("keep", a.CompleteNodes)
	return WithYesFlag(c)
}

// confirmOlderDisks handles the error err of a request. If the request was rejected because the guest would run from
// outdated disks, and there is a terminal, it asks whether that is intended. It returns true if the user agrees.
// Otherwise it returns the error to report, which is err unless the user has declined.
func confirmOlderDisks(cmd *cobra.Command, err error) (bool, error) {
	e, ok := errors.AsType[*apiv1.Error](err)
	if !ok || e.Code != apiv1.CodeOlderDisks || !interactive(cmd) {
		return false, err
	}
	err = Confirm(cmd, "%s.\n%s.\nThe guest will continue from the older disks.", e.Message, e.Advice)
	return err == nil, err
}

func showDisks(w io.Writer, g apiv1.GuestDisks) {
	var rows [][]string
	for _, d := range g.Disks {
		rows = append(rows, []string{d.Target, d.Newest})
	}
	switch {
	case len(rows) > 0:
		Table(w, "DISK\tNEWEST ON "+g.Node, rows)
	case len(g.Copies)+len(g.Detached) == 0:
		fmt.Fprintf(w, "hamgr on %s has no record of any disk of %s\n", g.Node, g.Domain)
	}
	if len(g.Copies) > 0 {
		if len(rows) > 0 {
			fmt.Fprintln(w)
		}
		showCopies(w, g.Copies)
	}
	showDetached(w, g.Detached)
	if g.Changed {
		fmt.Fprintf(w, "the definition of %s points to its newest disks again\n", g.Domain)
	}
	switch {
	case g.Changed && g.RunsOlder():
		fmt.Fprintf(w, "it is still running from the older disks; shut it down (virsh shutdown %s) "+
			"and start it again\n", shell.Arg(g.Domain))
	case g.Problem() != "":
		fmt.Fprintf(w, "%s\n%s\n", g.Problem(), g.Advice())
	}
}

// moveDisks moves a guest's disks out of disk_dir. It waits for as long as the copy makes progress.
func (a *App) moveDisks(ctx context.Context, guest, dir string) (apiv1.DiskMove, error) {
	q := apiv1.DiskMoveRequest{Dir: dir}
	m, err := a.Client().MoveDisks(ctx, guest, q)
	if err != nil || m.Done {
		return m, err
	}
	q.ID = m.ID // with the ID, the same request returns the progress of this move
	bar := a.Progress(guest + ": moving its disks to " + dir)
	defer bar.End()
	for lastDone, lastProgress := uint64(0), time.Now(); err == nil && !m.Done; {
		var done, total uint64
		for _, d := range m.Disks {
			done, total = done+d.Copied, total+d.Total
		}
		bar.Set(done, total)
		if done != lastDone {
			lastDone, lastProgress = done, time.Now()
		}
		if wait.Sleep(ctx, pollInterval) != nil || time.Since(lastProgress) > syncTimeout {
			return m, apiv1.Failure(apiv1.CodeFailed,
				"run hamgr disks "+shell.Arg(guest)+" --move "+shell.Arg(dir)+" to wait for it",
				"the move of the disks continues in the background")
		}
		m, err = a.Client().MoveDisks(ctx, guest, q)
	}
	return m, err
}

func showMoved(w io.Writer, m apiv1.DiskMove) {
	if len(m.Disks) == 0 {
		fmt.Fprintf(w, "%s has no disk in hamgr's disk_dir\n", m.Domain)
	}
	for _, d := range m.Disks {
		fmt.Fprintf(w, "%s of %s is %s on %s (%s)\n", d.Target, m.Domain, d.To, m.Node, d.Format)
	}
}

// showDisksInDiskDir lists the guest's disks in disk_dir. It prints nothing if the host does not respond in time.
func (a *App) showDisksInDiskDir(ctx context.Context, w io.Writer, guest string) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	g, _ := a.Client().Disks(ctx, guest, nil)
	// Keep only the raw images that hamgr has created (Own). Its other files are overlays of images on shared storage,
	// and are merged into those images.
	images := slices.DeleteFunc(g.Disks, func(d apiv1.DiskFile) bool { return !d.Own || d.Format != "raw" })
	for _, d := range images {
		fmt.Fprintf(w, "Its disk %s is %s on %s.\n", d.Target, d.Newest, g.Node)
	}
	if len(images) > 0 {
		fmt.Fprintf(w, "To move its disks elsewhere in their original format, run hamgr disks %s --move DIR.\n",
			shell.Arg(guest))
	}
}
