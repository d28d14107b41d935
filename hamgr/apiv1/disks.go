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

// DiskMoveRequest moves a running guest's disks from hamgr's copies to other storage on the same host.
type DiskMoveRequest struct {
	ID   string `json:"id,omitempty"`   // from an earlier response, to follow that move
	Dir  string `json:"dir"`            // an absolute path, or the name of a storage pool
	Plan bool   `json:"plan,omitempty"` // only report the destinations, and move nothing

	Disk   string `json:"only_disk,omitempty"`    // the target of the only disk to move, which may be the user's own image
	Format string `json:"image_format,omitempty"` // raw or qcow2; the default is the original format

	Decrypt bool `json:"decrypt,omitempty"` // consent to an unencrypted copy of an encrypted disk
}

// Flags returns the flags of hamgr disks that repeat the request.
func (q DiskMoveRequest) Flags() string {
	flags := "--move " + shell.Arg(q.Dir)
	if q.Disk != "" {
		flags += " --disk " + shell.Arg(q.Disk)
	}
	if q.Format != "" {
		flags += " --format " + shell.Arg(q.Format)
	}
	if q.Decrypt {
		flags += " --decrypt"
	}
	return flags
}

// DiskMove is the progress of a move that a DiskMoveRequest has started.
type DiskMove struct {
	ID     string      `json:"id,omitempty"` // empty for a plan, if nothing needs to move, and from older hosts
	Domain string      `json:"domain"`
	Node   string      `json:"node"`
	Disks  []MovedDisk `json:"disks"`
	Done   bool        `json:"done"`
}

// MovedDisk is the progress of one disk in a DiskMove.
type MovedDisk struct {
	Target  string `json:"target"`
	From    string `json:"from"`
	To      string `json:"to"`
	Format  string `json:"format"`
	Pool    string `json:"pool,omitempty"` // the storage pool of To, if the request has named one
	Kept    bool   `json:"kept,omitempty"` // From is the user's own image, which is not deleted
	Started bool   `json:"-"`              // an earlier move has left the copy in progress
	Copied  uint64 `json:"copied_bytes"`
	Total   uint64 `json:"total_bytes"`
}

// DiskCopy is one set of a guest's disks on one host.
type DiskCopy struct {
	core.DiskCopy
	// Problem explains the states inconsistent, failed and unknown.
	Problem string `json:"problem,omitempty"`
	// Defined is set if the host's definition of the guest refers to this copy, and all of its files exist.
	Defined bool `json:"defined,omitempty"`
	// Running is set if the guest runs from this copy.
	Running bool      `json:"running,omitempty"`
	Written time.Time `json:"written,omitzero"`   // the time of the last write, for display only
	Dir     string    `json:"dir,omitempty"`      // in disk_dir; empty for images that hamgr has not created
	Files   []string  `json:"files,omitempty"`    // the images that the definition refers to
	InPools []string  `json:"in_pools,omitempty"` // the files in storage pools that the images in disk_dir link to

	// Detached is set if this is no copy of all disks, but one disk that was detached from the guest. Files has its
	// path. It may have data that exists nowhere else, so it also counts as diverged.
	Detached bool   `json:"detached,omitempty"`
	Bytes    uint64 `json:"bytes,omitempty"`   // the space that a detached disk occupies
	Pending  bool   `json:"pending,omitempty"` // the guest's definition attaches the detached disk at its next start
	// Orphaned adds to Detached that the file is in a storage pool, and that no copy links to it any more.
	Orphaned bool `json:"orphaned,omitempty"`
}

// DiskPlace says where a host keeps its copy of a disk, and so where the disk is after a move to that host.
type DiskPlace struct {
	Target     string `json:"target"`
	Dir        string `json:"dir"`
	Overlay    bool   `json:"overlay,omitempty"`     // only the changes to an image on shared storage are kept
	Pool       string `json:"pool,omitempty"`        // the storage pool in which the copy belongs
	PassedOver string `json:"passed_over,omitempty"` // why it is in disk_dir instead
	Warning    bool   `json:"warning,omitempty"`     // it is therefore on another file system
}

// InPool reports whether Dir is in a storage pool.
func (p DiskPlace) InPool() bool { return p.Pool != "" && p.PassedOver == "" }

// KeepRequest chooses between the diverged copies of a guest.
type KeepRequest struct {
	Host string `json:"host"` // the guest continues from the copy on this host
}
