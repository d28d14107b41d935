package apiv1

import (
	"cmp"
	"slices"
	"time"
)

// SnapshotRequest asks for a guest's disks as of one checkpoint.
type SnapshotRequest struct {
	// Freeze says whether the guest agent freezes the file systems: "auto" (the default), "on" or "off".
	Freeze string `json:"freeze,omitempty"`
	// FreezeTimeoutS is how many seconds the guest agent may take to freeze. The default is 60, the maximum 3600.
	FreezeTimeoutS int `json:"freeze_timeout_s,omitempty"`
}

// The default and the largest value of SnapshotRequest.FreezeTimeoutS.
const (
	DefaultFreezeTimeout = time.Minute
	MaxFreezeTimeout     = time.Hour
)

// ThawTimeout is how long the guest agent may take to thaw, including the guest's hooks.
const ThawTimeout = 3 * time.Minute

// Check refuses a malformed request.
func (q SnapshotRequest) Check() error {
	if !slices.Contains([]string{"", FreezeAuto, FreezeOn, FreezeOff}, q.Freeze) {
		return Failure(CodeBadRequest, "use auto, on or off", "invalid freeze mode %.80q", q.Freeze)
	}
	if most := int(MaxFreezeTimeout.Seconds()); q.FreezeTimeoutS < 0 || q.FreezeTimeoutS > most {
		return Failure(CodeBadRequest, "", "the freeze timeout must be between 1 and %d seconds", most)
	}
	return nil
}

// FreezeTimeout returns how long the guest agent may take to freeze.
func (q SnapshotRequest) FreezeTimeout() time.Duration {
	return cmp.Or(time.Duration(q.FreezeTimeoutS)*time.Second, DefaultFreezeTimeout)
}

// Timeout returns how long the whole request may take.
func (q SnapshotRequest) Timeout() time.Duration {
	if q.Freeze == FreezeOff {
		return CallTimeout
	}
	return CallTimeout + q.FreezeTimeout() + ThawTimeout
}

// The values of SnapshotRequest.Freeze.
const (
	FreezeAuto = "auto" // freeze if the guest has an agent, and does not run Windows
	FreezeOn   = "on"   // fail if the guest has no agent
	FreezeOff  = "off"
)

// The values of Snapshot.Consistency.
const (
	CrashConsistent = "crash"  // as after a power failure
	Frozen          = "frozen" // the guest's file systems were frozen
	WasOff          = "off"    // the guest was shut down
)

// SnapshotLease is how long a snapshot is kept after its last read.
const SnapshotLease = 2 * time.Minute

// Snapshot is a guest's disks as of one checkpoint, on the host that has its replica.
type Snapshot struct {
	ID     string    `json:"id"`
	Node   string    `json:"node"`
	Domain string    `json:"domain"`
	UUID   string    `json:"uuid"`
	Time   time.Time `json:"time"`

	Consistency string  `json:"consistency"`
	FrozenMS    float64 `json:"frozen_ms,omitempty"`  // how long the guest was frozen
	NotFrozen   string  `json:"not_frozen,omitempty"` // why it was not frozen

	Disks    []SnapshotDisk `json:"disks"`
	XML      string         `json:"xml"` // the guest's definition, with its secrets
	Firmware *Firmware      `json:"firmware,omitempty"`

	// Bitmap names the backup host's record of the blocks that are written after this snapshot. It is empty if there is
	// none.
	Bitmap string `json:"bitmap,omitempty"`
	// EarlierBitmaps are the bitmaps of earlier snapshots that SnapshotRead.Since can name.
	EarlierBitmaps []string `json:"earlier_bitmaps,omitempty"`

	// PersistentXML is the definition that the guest's next start would use. It is empty if that is not known.
	PersistentXML string `json:"persistent_xml,omitempty"`
	// Autostart is libvirt's autostart setting, as it is when the guest is not protected.
	Autostart *bool `json:"autostart,omitempty"`
	// Warnings are problems that did not prevent the snapshot.
	Warnings []string `json:"warnings,omitempty"`
}

// SnapshotDisk is a writable disk in a Snapshot.
type SnapshotDisk struct {
	Target string `json:"target"`
	Size   uint64 `json:"size"` // bytes
}

// Firmware contains a guest's firmware state, in the format of the files on its host.
type Firmware struct {
	Variables []byte `json:"nvram,omitempty"` // the UEFI variables
	TPM       []byte `json:"tpm,omitempty"`
}
