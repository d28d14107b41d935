package command

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file lists the copies of a guest's disks on all hosts, for hamgr disks. Copies have diverged
// if the guest has run from each of them, so that each has writes that the others lack. The user then chooses one.
// A copy's position is its generation (the number of the failover) and epoch (the number of the checkpoint).

// showCopies prints a table of the copies, followed by the problems that explain their states.
func showCopies(w io.Writer, copies []apiv1.DiskCopy) {
	var rows [][]string
	for _, c := range copies {
		state, position, written := string(c.State), "-", "-"
		if c.Diverged {
			state += ", diverged"
		}
		if c.Position.Generation > 0 {
			position = fmt.Sprint(c.Position.Generation)
		}
		if c.Position.Epoch > 0 {
			position += fmt.Sprint(".", c.Position.Epoch)
		}
		if c.Running {
			written = "running"
		} else if !c.Written.IsZero() {
			written = c.Written.Local().Format(time.DateTime)
		}
		location := cmp.Or(c.Dir, strings.Join(c.Files, ", "), "-")
		rows = append(rows, []string{c.Host, cmp.Or(string(c.Role), "-"), state, position, written, location})
		for _, file := range c.InPools {
			rows = append(rows, []string{"", "", "", "", "", "  " + file})
		}
	}

	Table(w, "HOST\tROLE\tSTATE\tPOSITION\tLAST WRITE\tLOCATION", rows)
	for _, c := range copies {
		if c.Problem != "" {
			fmt.Fprintf(w, "The copy on %s is %s: %s\n", c.Host, c.State, c.Problem)
		}
	}
}

// showDetachedDisks lists the detached disks, and says how to delete each of them.
func showDetachedDisks(w io.Writer, g apiv1.GuestDisks) {
	for _, d := range g.Detached {
		path := strings.Join(d.Files, ", ")
		if d.Problem != "" {
			fmt.Fprintf(w, "\nThe detached disk %s on %s cannot be examined: %s\n", path, d.Host, d.Problem)
			continue
		}
		if d.Pending {
			fmt.Fprintf(w, "\nThe guest's next start on %s attaches %s.\n", d.Host, path)
			continue
		}

		what, remark := "a detached disk", ""
		if d.Orphaned {
			what = "an orphaned file that belongs to no copy"
		} else if now, ok := successorOf(path, g); ok {
			what, remark = fmt.Sprintf("a detached disk that %s has replaced as %s", now.Newest, now.Target), "  # outdated"
		}

		fmt.Fprintf(w, "\n%s keeps %s (%d MiB, last written %s). If you do not need its data, run on %s:\n",
			d.Host, what, (d.Bytes+1<<20-1)>>20, d.Written.Local().Format(time.DateTime), d.Host)
		for _, file := range slices.Concat(d.InPools, d.Files) {
			fmt.Fprintf(w, "  rm %s%s\n", shell.Arg(file), remark)
		}
	}
}

// successorOf returns the disk that now has the target of a detached image, as it does after virsh blockcopy. hamgr names
// its images after their targets.
func successorOf(path string, g apiv1.GuestDisks) (apiv1.DiskFile, bool) {
	target := strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))
	for _, d := range g.Disks {
		if d.Target == target && d.Newest != path {
			return d, true
		}
	}
	return apiv1.DiskFile{}, false
}
