package apiv1

import (
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// GuestSnapshot is one of libvirt's snapshots, in a guest's own images.
type GuestSnapshot struct {
	Name        string    `json:"name"`
	Description string    `json:"description,omitempty"`
	Time        time.Time `json:"time,omitzero"`
	Parent      string    `json:"parent,omitempty"`
	Current     bool      `json:"current"`  // the guest's present state descends from it
	External    bool      `json:"external"` // later writes go to new files, instead of the same images
	Memory      bool      `json:"memory"`   // a revert continues the guest, instead of booting it
	// PartlyDeleted means that its deletion was interrupted, and has to be repeated. It cannot be reverted to.
	PartlyDeleted bool `json:"partly_deleted,omitempty"`
}

// GuestSnapshots lists a guest's snapshots, oldest first.
type GuestSnapshots struct {
	Domain    string          `json:"domain"`
	Node      string          `json:"node"` // the host that has the guest's own images
	Snapshots []GuestSnapshot `json:"snapshots"`
}

// The values of SnapshotChangeRequest.Action.
const (
	SnapshotCreate = "create"
	SnapshotRevert = "revert"
	SnapshotDelete = "delete"
)

// SnapshotChangeRequest creates a GuestSnapshot, reverts to one or deletes one.
type SnapshotChangeRequest struct {
	Action      string `json:"action"` // create, revert or delete
	Name        string `json:"name"`
	Description string `json:"description,omitempty"` // of a new snapshot
	// These fields apply to a new external snapshot of a running guest.
	SnapshotRequest

	DryRun bool   `json:"dry_run,omitempty"` // only check the request, wherever the guest is
	ID     string `json:"id,omitempty"`      // from an earlier response, to follow that change
}

// maxDescription is the length limit of a snapshot's description, in bytes.
const maxDescription = 1024

// snapshotName matches the names that libvirt can use in the ID of a QEMU job, and as the suffix of a file.
var snapshotName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// Check refuses a malformed request.
func (q SnapshotChangeRequest) Check() error {
	isControl := func(c rune) bool { return unicode.IsControl(c) && c != '\n' && c != '\t' }
	switch {
	case !slices.Contains([]string{SnapshotCreate, SnapshotRevert, SnapshotDelete}, q.Action):
		return Failure(CodeBadRequest, "use create, revert or delete", "invalid action %.40q", q.Action)
	case q.Action != SnapshotCreate: // Other tools allow more names.
	case !snapshotName.MatchString(q.Name):
		return Failure(CodeBadRequest, "use up to 64 letters, digits and the characters ._- and begin with a letter or a digit",
			"invalid name %.80q for a snapshot", q.Name)
	case strings.Trim(q.Name, "0123456789") == "":
		return Failure(CodeBadRequest, "add a letter", "QEMU could mistake the name %s for the number of another snapshot", q.Name)
	case len(q.Description) > maxDescription || !utf8.ValidString(q.Description) || strings.ContainsFunc(q.Description, isControl):
		return Failure(CodeBadRequest, "", "the description must be text of at most %d bytes", maxDescription)
	}
	return q.SnapshotRequest.Check()
}

// SnapshotChange is the plan, the progress or the result of a SnapshotChangeRequest.
type SnapshotChange struct {
	ID       string        `json:"id,omitempty"` // empty for a dry run, and while Merging
	Domain   string        `json:"domain"`
	Node     string        `json:"node"` // the host that has the guest's own images; the guest must be there
	Action   string        `json:"action"`
	Snapshot GuestSnapshot `json:"snapshot"`

	Merging bool   `json:"merging,omitempty"` // the guest's overlays are being merged into its images first
	Bytes   uint64 `json:"bytes,omitempty"`   // how much of the present step is done
	Total   uint64 `json:"total_bytes,omitempty"`
	Done    bool   `json:"done"`

	Running   bool     `json:"running"`              // the guest runs afterwards
	Frozen    bool     `json:"frozen,omitempty"`     // its file systems were frozen for a new external snapshot
	NotFrozen string   `json:"not_frozen,omitempty"` // why they were not
	Warnings  []string `json:"warnings,omitempty"`
}
