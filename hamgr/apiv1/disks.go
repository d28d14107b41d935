package apiv1

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// GuestDisks lists the files that a guest last ran from, and shows whether the guest or its definition uses older ones.
type GuestDisks struct {
	Domain  string     `json:"domain"`
	Node    string     `json:"node"`
	Running bool       `json:"running"`
	Disks   []DiskFile `json:"disks"`

	// Copies lists the copies on all hosts. A host that could not be asked has one entry with the state unknown.
	Copies []DiskCopy `json:"copies,omitempty"`
	// Origins has the images that the guest ran from before hamgr gave it copies, by target.
	Origins map[string]core.Origin `json:"origins,omitempty"`
	// Detached lists the disks in disk_dir that were detached from the guest, and that hamgr never deletes.
	Detached []DiskCopy `json:"detached,omitempty"`

	// Elsewhere is the host that has the newest disks, if the guest runs here from older ones.
	Elsewhere string `json:"ran_last_on,omitempty"`
	// Replaced is set if the guest runs from files that were created after the ones it used before. They may or may not
	// be copies of those.
	Replaced bool `json:"replaced,omitempty"`
	// Reverted is set if the guest has just been reverted to a libvirt snapshot, so older disks are intended.
	Reverted bool `json:"reverted,omitempty"`
	// Changed is set if the request has changed the guest's definition.
	Changed bool `json:"changed,omitempty"`
}

// DiskFile describes one writable disk of a guest.
type DiskFile struct {
	Target  string    `json:"target"`
	Newest  string    `json:"newest"` // the file that the guest last ran from
	Format  string    `json:"format"`
	Written time.Time `json:"written,omitzero"`      // the time of the last write to Newest
	Own     bool      `json:"in_disk_dir,omitempty"` // hamgr created Newest
	Gone    bool      `json:"gone,omitempty"`        // Newest no longer exists
	Runs    string    `json:"runs,omitempty"`        // an older file that the guest is running from
	Defined string    `json:"defined,omitempty"`     // an older file that the definition refers to
	Error   string    `json:"error,omitempty"`       // why Newest could not be examined
}

// DisksRequest points a guest's definition at its newest disks. With KeepOlder, it instead accepts the disks in the
// definition as the newest.
type DisksRequest struct {
	KeepOlder bool `json:"keep_older,omitempty"`
}

// CodeOlderDisks is the error code for a request that would lose a guest's newer writes. The request's field LoseNewer
// overrides the refusal.
const CodeOlderDisks = "older-disks"

// RunsOlder reports whether the guest is running from disks that are older than its newest.
func (g GuestDisks) RunsOlder() bool {
	return g.Elsewhere != "" || slices.ContainsFunc(g.Disks, func(d DiskFile) bool { return d.Runs != "" })
}

// Whole reports whether the newest disks are all known to exist, and the guest has not run from others since.
func (g GuestDisks) Whole() bool {
	gone := slices.ContainsFunc(g.Disks, func(d DiskFile) bool { return d.Gone || d.Error != "" })
	return len(g.Disks) > 0 && !gone && !g.RunsOlder() && !g.Replaced
}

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

// Advice tells the user how to fix the Problem.
func (g GuestDisks) Advice() string {
	name := shell.Arg(g.Domain)
	switch {
	case g.Elsewhere != "":
		return fmt.Sprintf("shut it down, and start it on %s", g.Elsewhere)
	case g.Reverted:
		return fmt.Sprintf("it was reverted to a snapshot, so run hamgr disks %s --keep-older to confirm that", name)
	case g.RunsOlder():
		return fmt.Sprintf("if that is intended, as after a snapshot revert, run hamgr disks %s --keep-older; "+
			"otherwise run hamgr disks %[1]s --use-newest to correct its definition, then shut it down and start it", name)
	}
	return fmt.Sprintf("run hamgr disks %s --use-newest to correct its definition, "+
		"or --keep-older to accept the older disks", name)
}
