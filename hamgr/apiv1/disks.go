package apiv1

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// GuestDisks says from which files a guest of a host ran last, and where its definition names others.
type GuestDisks struct {
	Domain  string     `json:"domain"`
	Node    string     `json:"node"`
	Running bool       `json:"running"`
	Disks   []DiskFile `json:"disks"`

	// Copies lists the copies on all hosts. A host that could not be asked has one entry with the state unknown.
	Copies []DiskCopy `json:"copies,omitempty"`

	Elsewhere string `json:"ran_last_on,omitempty"` // it runs here from disks that are older than those on that host
	Replaced  bool   `json:"replaced,omitempty"`    // it runs from files that are newer than those from which it ran before, and may be copies of them or not
	Changed   bool   `json:"changed,omitempty"`     // its definition was, as a request has asked
}

// DiskFile is one disk that a guest writes to.
type DiskFile struct {
	Target  string    `json:"target"`
	Newest  string    `json:"newest"` // from which the guest ran last
	Format  string    `json:"format"`
	Written time.Time `json:"written,omitzero"`      // the last time
	Own     bool      `json:"in_disk_dir,omitempty"` // hamgr has made that file
	Gone    bool      `json:"gone,omitempty"`        // the newest file was removed
	Runs    string    `json:"runs,omitempty"`        // the older file from which it runs now
	Defined string    `json:"defined,omitempty"`     // the older file that its definition names
}

// DisksRequest has a guest's definition name its newest disks, or has hamgr take those that it names for the newest.
type DisksRequest struct {
	KeepOlder bool `json:"keep_older,omitempty"`
}

// CodeOlderDisks is for a guest that would go back in time. LoseNewer has it done all the same.
const CodeOlderDisks = "older-disks"

// RunsOlder says that the guest runs from older disks than its newest.
func (g GuestDisks) RunsOlder() bool {
	return g.Elsewhere != "" || slices.ContainsFunc(g.Disks, func(d DiskFile) bool { return d.Runs != "" })
}

// Whole says that the newest disks are there, and that the guest has had no others since.
func (g GuestDisks) Whole() bool {
	gone := slices.ContainsFunc(g.Disks, func(d DiskFile) bool { return d.Gone })
	return len(g.Disks) > 0 && !gone && !g.RunsOlder() && !g.Replaced
}

// Problem says how the guest goes back in time, or will at its next start, in words for people; empty: it does not.
func (g GuestDisks) Problem() string {
	if g.Elsewhere != "" {
		return fmt.Sprintf("it is running from outdated disks: its newest disks are on %s, where it last ran", g.Elsewhere)
	}
	for _, d := range g.Disks {
		since := ""
		if !d.Written.IsZero() {
			since = ", last written at " + d.Written.UTC().Format(time.RFC3339)
		}
		switch {
		case d.Runs != "":
			return fmt.Sprintf("it is running from a different disk than before: %s is %s, but its newest data is in %s%s", d.Target, d.Runs, d.Newest, since)
		case d.Defined != "" && g.Running:
			return fmt.Sprintf("its definition points to a different disk than the one in use: at its next start, %s would be %s, without the newest data in %s", d.Target, d.Defined, d.Newest)
		case d.Defined != "":
			return fmt.Sprintf("its definition points to a different disk than the one it last used: %s would be %s, but its newest data is in %s%s", d.Target, d.Defined, d.Newest, since)
		}
	}
	return ""
}

// Advice is the command that puts it right.
func (g GuestDisks) Advice() string {
	name := shell.Arg(g.Domain)
	switch {
	case g.Elsewhere != "":
		return fmt.Sprintf("shut it down, and start it on %s", g.Elsewhere)
	case g.RunsOlder():
		return fmt.Sprintf("run hamgr disks %s --use-newest to correct its definition, then shut it down and start it", name)
	}
	return fmt.Sprintf("run hamgr disks %s --use-newest to correct its definition, or --keep-older to accept the older disks", name)
}

// DiskMoveRequest has the disks of a guest that runs from hamgr's disk_dir moved to another directory of its host.
type DiskMoveRequest struct {
	ID   string `json:"id,omitempty"` // from an earlier response, to follow that move
	Dir  string `json:"dir"`
	Plan bool   `json:"plan,omitempty"` // only say where they would go
}

// DiskMove is how far that is.
type DiskMove struct {
	ID     string      `json:"id,omitempty"` // empty for a plan, if nothing needs to move, and from older hosts
	Domain string      `json:"domain"`
	Node   string      `json:"node"`
	Disks  []MovedDisk `json:"disks"`
	Done   bool        `json:"done"`
}

// MovedDisk is one of a DiskMove.
type MovedDisk struct {
	Target string `json:"target"`
	From   string `json:"from"`
	To     string `json:"to"`
	Format string `json:"format"`
	Copied uint64 `json:"copied_bytes"`
	Total  uint64 `json:"total_bytes"`
}
