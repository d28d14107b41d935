package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file lists the copies of a guest's disks on all hosts, and implements hamgr disks --keep. Copies have diverged
// if the guest has run from each of them, so that each has writes that the others lack. The user then chooses one.
// A copy's position is its generation (the number of the failover) and epoch (the number of the checkpoint).

// switchTimeout limits the wait for a guest to stop on one host and start on the other.
const switchTimeout = 2 * time.Minute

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

// keepCopy carries out hamgr disks --keep.
func (a *App) keepCopy(cmd *cobra.Command, guest, host string) error {
	ctx := cmd.Context()
	before, err := a.guestStatus(ctx, guest)
	if err != nil {
		return err
	}

	hosts := append([]string{before.Primary}, before.Diverged...)
	others := strings.Join(slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == host }), " and ")
	if len(before.Diverged) > 0 && slices.Contains(hosts, host) {
		if err := Confirm(cmd, "%s", keepWarning(before.Protection, host, others)); err != nil {
			return err
		}
	}

	p, err := a.Client().KeepCopy(ctx, guest, host)
	if err == nil && p.Chosen != "" { // Chosen is set until the guest runs from the chosen copy
		fmt.Fprintf(a.ErrOut, "%s: switching from the copy on %s to the copy on %s\n", guest, before.Primary, host)
		p, err = a.waitForSwitch(ctx, p, host)
	}
	if err != nil {
		return err
	}

	return a.Print(p, func(w io.Writer) {
		fmt.Fprintf(w, "%s continues from its copy on %s.\n", guest, host)
		if others != "" {
			fmt.Fprintf(w, "The disks on %s are kept until you delete them. To list them, run %s disks %s.\n",
				others, a.name(), shell.Arg(guest))
		}
		for _, other := range p.Copies {
			if other != host {
				fmt.Fprintf(w, "The other copy still runs on %s, isolated from the network. To stop it, run "+
					"virsh destroy %s there.\n", other, shell.Guest(guest, p.UUID))
			}
		}
	})
}

// keepWarning returns the confirmation prompt for keeping the copy on host. others lists the remaining hosts.
func keepWarning(p core.Protection, host, others string) string {
	text := fmt.Sprintf("%s will continue from the copy on %s, without the writes that were made only on %s.",
		p.Domain, host, others)
	switch {
	case host == p.Primary:
		return text
	case p.Phase == core.Lost:
		return text + " Make sure that it does not run on " + p.Primary + "."
	}
	return text + " It is powered off on " + p.Primary + " first."
}

// waitForSwitch returns when the guest runs from the chosen copy.
func (a *App) waitForSwitch(ctx context.Context, p core.Protection, host string) (core.Protection, error) {
	ctx, cancel := context.WithTimeout(ctx, switchTimeout)
	defer cancel()
	explain := "run " + a.name() + " explain " + shell.Arg(p.Domain)
	return a.awaitGuest(ctx, p, func(p core.Protection) error {
		return apiv1.Failure(apiv1.CodeFailed, explain,
			"%s does not run on %s yet; the switch continues in the background", p.Domain, host)
	}, func(now apiv1.ProtectionStatus) (bool, error) {
		switch {
		case now.Generation != p.Generation && now.Primary == host && (now.Phase == core.Off || now.Phase == core.Lost):
			return true, apiv1.Failure(apiv1.CodeFailed, explain, "%s did not start on %s: %s", p.Domain, host, now.Reason)
		case now.Chosen != host && now.Primary != host:
			return true, apiv1.Failure(apiv1.CodeConflict, explain, "another copy of %s was chosen meanwhile", p.Domain)
		}
		return now.Chosen != host, nil
	})
}
