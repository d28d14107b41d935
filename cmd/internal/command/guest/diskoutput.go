package guest

import (
	"cmp"
	"fmt"
	"io"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
)

func showDisks(w io.Writer, g apiv1.GuestDisks) {
	var rows [][]string
	for _, d := range g.Disks {
		origin := g.Origins[d.Target]
		if !origin.IsOn(g.Node) {
			origin.Path += " on " + origin.Host
		}
		rows = append(rows, []string{d.Target, d.Newest, cmp.Or(origin.Path, "-")})
	}
	switch {
	case len(rows) > 0:
		command.Table(w, "DISK\tNEWEST ON "+g.Node+"\tORIGINAL IMAGE", rows)
	case len(g.Copies)+len(g.Detached) == 0:
		fmt.Fprintf(w, "hamgr on %s has no record of any disk of %s\n", g.Node, g.Domain)
	}
	if len(g.Copies) > 0 {
		if len(rows) > 0 {
			fmt.Fprintln(w)
		}
		showCopies(w, g.Copies)
	}
	showDetachedDisks(w, g)
	for _, d := range g.Disks {
		if d.Unrecognized() && d.Defined == "" {
			fmt.Fprintf(w, "%s\nif it is a current copy, run hamgr disks %s --use-newest\n",
				d.Uncertain, shell.Arg(g.Domain))
		}
	}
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

func showMoved(w io.Writer, m apiv1.DiskMove) {
	if len(m.Disks) == 0 {
		fmt.Fprintf(w, "%s has no disk in hamgr's disk_dir; use --disk to move one of your own images\n", m.Domain)
	}
	for _, d := range m.Disks {
		fmt.Fprintf(w, "%s of %s is %s on %s (%s)\n", d.Target, m.Domain, d.To, m.Node, d.Format)
		if d.Kept {
			fmt.Fprintf(w, "Its previous image, %s, is outdated now, and stays until you delete it.\n", d.From)
		}
	}
}
