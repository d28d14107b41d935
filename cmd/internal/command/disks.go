package command

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *App) disks() *cobra.Command {
	newest, older := false, false
	c := &cobra.Command{
		Use: "disks <guest>", GroupID: "Guests", Short: "Show which disks of a guest are its newest", Args: cobra.ExactArgs(1),
		Long: `Show from which files a guest ran last. After a failover that is a copy on its new host. If somebody has defined the guest anew since then, its definition may
name the files of long ago, and its next start would take it back to that time.

With --use-newest, its definition names its newest disks again. That counts when it is started next. With --keep-older, the disks that it has now are its newest from
then on, as after the restore of a backup. hamgr keeps the others until you delete them.`,
		Example: "  hamgr disks web1\n  hamgr disks web1 --use-newest", ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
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
	c.MarkFlagsMutuallyExclusive("use-newest", "keep-older")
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
