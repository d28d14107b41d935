package guest

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *app) disks() *cobra.Command {
	var useNewest, keepOlder, usage bool
	var keepHost string
	var move apiv1.DiskMoveRequest
	c := &cobra.Command{
		Use: "disks [guest]", Short: "List the copies of guests' disks, or choose one",
		Long: `List every copy of a guest's disks with its host and state, the files that it last ran from, and its
original images. Detached disks and orphaned files stay until you delete them. Without a guest, list what guests have
left behind on all hosts, and whether you can delete it. --usage lists all that guests occupy on each host.

If a guest has run on two hosts, its copies have diverged. --keep chooses one, and leaves the other on disk.

A guest that returns to its own images runs on overlays, which hamgr merges unless that would take long. --merge does so
in any case, and may limit the guest's writes. A protected guest has no replica during --merge or --move.

If a guest is redefined with outdated files, --use-newest corrects that. --keep-older accepts those files, for example
after a restore. If hamgr cannot tell which are newer, it waits for one of these flags. If an image has changed below
its overlay, --keep-older continues from the image alone, and keeps the overlay.

--move copies hamgr's raw files to new files, logical volumes or RBD images while the guest runs or is off, with their
original names and formats. It replaces a set-aside image of that name, unless that has snapshots or writes that
exist nowhere else. With --disk, it also moves your own image, and keeps the original. The guest no longer returns to its
images on other hosts, which stay until you delete them.`,
		Example: "  hamgr disks\n  hamgr disks --usage\n  hamgr disks web1 --keep h2\n" +
			"  hamgr disks web1 --merge\n  hamgr disks web1 --move ssd --disk vda --format qcow2",
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case usage && len(args) > 0:
				return errors.New("--usage takes no guest; hamgr disks GUEST shows the sizes of one guest's copies")
			case usage:
				return nil
			case cmd.Flags().Changed("keep") || useNewest || keepOlder || move != (apiv1.DiskMoveRequest{}):
				return cobra.ExactArgs(1)(cmd, args)
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			if usage {
				return a.listUsage(cmd.Context())
			}
			if len(args) == 0 {
				return a.listUnused(cmd.Context())
			}
			if cmd.Flags().Changed("keep") {
				return a.keepCopy(cmd, args[0], keepHost)
			}
			if move != (apiv1.DiskMoveRequest{}) {
				m, err := a.moveDisksSolo(cmd.Context(), args[0], move, !command.Yes(cmd))
				if err != nil {
					return err
				}
				return a.Print(m, func(w io.Writer) {
					if move.Merge && len(m.Disks) == 0 {
						fmt.Fprintln(w, m.Domain, "has no overlay on top of one of its own images")
						return
					}
					showMoved(w, m)
				})
			}

			var q *apiv1.DisksRequest // nil only lists the disks
			if useNewest || keepOlder {
				q = &apiv1.DisksRequest{KeepOlder: keepOlder}
			}
			a.WarnIfDown(cmd.Context(), args[0])
			g, err := a.Client().Disks(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			return a.Print(g, func(w io.Writer) {
				showDisks(w, g)
				a.showLeftBehind(cmd.Context(), w, g.Domain, apiv1.UnusedSetAside, apiv1.UnusedCopy, apiv1.UnusedReplaced)
			})
		},
	}

	c.Flags().StringVar(&keepHost, "keep", "", "continue from the diverged copy on this `host`")
	c.Flags().BoolVar(&useNewest, "use-newest", false, "point the guest's definition at its newest disks")
	c.Flags().BoolVar(&keepOlder, "keep-older", false, "accept the disks that the guest has now as its newest")
	c.Flags().BoolVar(&move.Merge, "merge", false, "merge the guest's overlays into its own images")
	c.Flags().BoolVar(&usage, "usage", false, "list the images and copies of all guests on each host, with their sizes")
	addMoveFlags(c, "move", &move)
	c.MarkFlagsMutuallyExclusive("keep", "use-newest", "keep-older", "merge", "move", "usage")
	_ = c.RegisterFlagCompletionFunc("keep", a.CompleteNodes)
	return command.WithYesFlag(c)
}
