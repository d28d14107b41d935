package guest

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
)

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
			what, remark = fmt.Sprintf("a detached disk that %s has replaced as %s", now.Newest,
				now.Target), "  # outdated"
		}

		fmt.Fprintf(w, "\n%s keeps %s (%d MiB, last written %s). If you do not need its data, run on %s:\n",
			d.Host, what, (d.Bytes+1<<20-1)>>20, d.Written.Local().Format(time.DateTime), d.Host)
		for _, file := range slices.Concat(d.InPools, d.Files) {
			fmt.Fprintf(w, "  rm %s%s\n", shell.Arg(file), remark)
		}
	}
}

// successorOf returns the disk that now has the target of a detached image, as it does after virsh blockcopy. hamgr
// names its images after their targets.
func successorOf(path string, g apiv1.GuestDisks) (apiv1.DiskFile, bool) {
	target := strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))
	for _, d := range g.Disks {
		if d.Target == target && d.Newest != path {
			return d, true
		}
	}
	return apiv1.DiskFile{}, false
}
