package apiv1

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// Problem explains to the user that the guest runs from outdated disks, or will after its next start. It returns an
// empty string if neither is the case.
func (g GuestDisks) Problem() string {
	if g.Elsewhere != "" {
		return fmt.Sprintf("it is running from outdated disks: its newest disks are on %s, where it last ran",
			g.Elsewhere)
	}
	for _, d := range g.Disks {
		since := ""
		if !d.Written.IsZero() {
			since = ", last written at " + d.Written.UTC().Format(time.RFC3339)
		}
		switch {
		case d.awaitsChoice():
			return fmt.Sprintf("hamgr cannot tell whether the newest data of %s is in %s, which it used before, "+
				"or in %s, which is in its definition: %s", d.Target, d.Newest, d.Defined, d.Uncertain)
		case d.Runs != "":
			return fmt.Sprintf("it is running from a different disk than before: "+
				"%s is %s, but its newest data is in %s%s", d.Target, d.Runs, d.Newest, since)
		case d.Defined != "" && g.Running:
			return fmt.Sprintf("its definition points to a different disk than the one in use: "+
				"at its next start, %s would be %s, without the newest data in %s",
				d.Target, d.Defined, d.Newest)
		case d.Defined != "":
			return fmt.Sprintf("its definition points to a different disk than the one it last used: "+
				"%s would be %s, but its newest data is in %s%s", d.Target, d.Defined, d.Newest, since)
		}
	}

	return ""
}

func (d DiskFile) awaitsChoice() bool { return d.Uncertain != "" && d.Defined != "" }

// Advice tells the user how to fix the Problem.
func (g GuestDisks) Advice() string {
	name := shell.Arg(g.Domain)
	switch {
	case g.Elsewhere != "":
		return fmt.Sprintf("shut it down, and start it on %s", g.Elsewhere)
	case g.Reverted:
		return fmt.Sprintf("it was reverted to a snapshot, so run hamgr disks %s --keep-older to confirm that", name)
	case slices.ContainsFunc(g.Disks, DiskFile.awaitsChoice):
		for _, d := range g.Disks { // Either answer applies to all disks.
			if d.Defined != "" && !d.awaitsChoice() {
				return fmt.Sprintf("first point %s to %s with virsh edit, because --keep-older would roll it back to %s; "+
					"then run hamgr disks %s", d.Target, d.Newest, d.Defined, name)
			}
		}
		return fmt.Sprintf("run hamgr disks %s --use-newest to return to the disks that it used before, "+
			"or --keep-older to accept those in its definition", name)
	case g.RunsOlder():
		return fmt.Sprintf("if that is intended, as after a snapshot revert, run hamgr disks %s --keep-older; "+
			"otherwise run hamgr disks %[1]s --use-newest to correct its definition, "+
			"then shut it down and start it", name)
	}
	return fmt.Sprintf("run hamgr disks %s --use-newest to correct its definition, "+
		"or --keep-older to accept the older disks", name)
}
