package guest

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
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
		rows = append(rows, []string{c.Host, cmp.Or(string(c.Role), "-"), state, position, written,
			knownSize(c.Bytes), location})
		for _, file := range c.InPools {
			rows = append(rows, []string{"", "", "", "", "", "", "  " + file})
		}
	}

	command.Table(w, "HOST\tROLE\tSTATE\tPOSITION\tLAST WRITE\tSIZE\tLOCATION", rows)
	for _, c := range copies {
		if c.Problem != "" {
			fmt.Fprintf(w, "The copy on %s is %s: %s\n", c.Host, c.State, c.Problem)
		}
	}
}
