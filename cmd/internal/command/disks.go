package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

func (a *App) disks() *cobra.Command {
	newest, older, dir := false, false, ""
	c := &cobra.Command{
		Use: "disks <guest>", GroupID: "Guests", Short: "Show which disks of a guest are its newest", Args: cobra.ExactArgs(1),
		Long: `Show from which files a guest ran last. After a failover that is a copy on its new host. If somebody has defined the guest anew since then, its definition may
name the files of long ago, and its next start would take it back to that time.

With --use-newest, its definition names its newest disks again. That counts when it is started next. With --keep-older, the disks that it has now are its newest from
then on, as after the restore of a backup. hamgr keeps the others until you delete them.

With --move, the disks of a guest that is not protected leave hamgr's disk_dir while it runs, as with hamgr unprotect --disks.`,
		Example: "  hamgr disks web1\n  hamgr disks web1 --use-newest", ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dir != "" {
				m, err := a.moveDisks(cmd.Context(), args[0], dir)
				if err != nil {
					return err
				}
				return a.Print(m, func(w io.Writer) { showMoved(w, m) })
			}
			var q *client.DisksRequest
			if newest || older {
				q = &client.DisksRequest{KeepOlder: older}
			}
			g, err := a.Client().Disks(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			return a.Print(g, func(w io.Writer) { showDisks(w, g) })
		},
	}
	c.Flags().BoolVar(&newest, "use-newest", false, "have its definition name its newest disks")
	c.Flags().BoolVar(&older, "keep-older", false, "take the disks that it has now for its newest")
	c.Flags().StringVar(&dir, "move", "", "move its disks out of hamgr's disk_dir, into this directory of its host")
	c.MarkFlagsMutuallyExclusive("use-newest", "keep-older", "move")
	return c
}

// goesBack says that a guest is to go on from older disks than its newest: a request was refused because of that, and somebody at a terminal wants it. Else err says why
// nothing was done.
func goesBack(cmd *cobra.Command, err *error) bool {
	e, ok := errors.AsType[*client.Error](*err)
	if !ok || e.Code != client.CodeOlderDisks || !interactive(cmd) {
		return false
	}
	*err = Confirm(cmd, "%s.\n%s.\nIt is about to go on from the older disks.", e.Message, e.Advice)
	return *err == nil
}

func showDisks(w io.Writer, g client.GuestDisks) {
	var rows [][]string
	for _, d := range g.Disks {
		rows = append(rows, []string{d.Target, d.Newest})
	}
	if len(rows) > 0 {
		Table(w, "DISK\tNEWEST ON "+g.Node, rows)
	} else {
		fmt.Fprintf(w, "hamgr on %s knows no disk from which %s ran\n", g.Node, g.Domain)
	}
	if g.Changed {
		fmt.Fprintf(w, "the definition of %s names its newest disks again\n", g.Domain)
	}
	switch {
	case g.Changed && g.RunsOlder():
		fmt.Fprintf(w, "it still runs from older ones: shut it down and start it (virsh shutdown %s)\n", shell.Arg(g.Domain))
	case g.Problem() != "":
		fmt.Fprintf(w, "%s\n%s\n", g.Problem(), g.Advice())
	}
}

// moveDisks waits until the disks of a guest have left disk_dir, for as long as the copy advances.
func (a *App) moveDisks(ctx context.Context, guest, dir string) (client.DiskMove, error) {
	q := client.DiskMoveRequest{Dir: dir}
	m, err := a.Client().MoveDisks(ctx, guest, q)
	if err != nil || m.Done {
		return m, err
	}
	bar := a.Progress(guest + ": moving its disks to " + dir)
	defer bar.End()
	for last, moved := uint64(0), time.Now(); err == nil && !m.Done; {
		var done, total uint64
		for _, d := range m.Disks {
			done, total = done+d.Copied, total+d.Total
		}
		if bar.Set(done, total); done != last {
			last, moved = done, time.Now()
		}
		if wait.For(ctx, lookPause) != nil || time.Since(moved) > copyLimit {
			return m, client.Failure(client.CodeFailed, "hamgr disks "+shell.Arg(guest)+" --move "+shell.Arg(dir)+" waits for it", "the copy of its disks continues")
		}
		m, err = a.Client().MoveDisks(ctx, guest, q)
	}
	return m, err
}

func showMoved(w io.Writer, m client.DiskMove) {
	if len(m.Disks) == 0 {
		fmt.Fprintf(w, "%s has no disk in hamgr's disk_dir\n", m.Domain)
	}
	for _, d := range m.Disks {
		fmt.Fprintf(w, "%s of %s is %s on %s (%s)\n", d.Target, m.Domain, d.To, m.Node, d.Format)
	}
}

// showOwnDisks names the disks of a guest that are in disk_dir, if its host answers soon.
func (a *App) showOwnDisks(ctx context.Context, w io.Writer, guest string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	g, _ := a.Client().Disks(ctx, guest, nil)
	own := slices.DeleteFunc(g.Disks, func(d client.DiskFile) bool { return !d.Own || d.Format != "raw" }) // an overlay is merged
	for _, d := range own {
		fmt.Fprintf(w, "Its disk %s is %s on %s.\n", d.Target, d.Newest, g.Node)
	}
	if len(own) > 0 {
		fmt.Fprintf(w, "hamgr disks %s --move DIR moves its disks while it runs, into the format that they had.\n", shell.Arg(guest))
	}
}
