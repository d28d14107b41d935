package apiv1

import "github.com/hamgr/hamgr/hamgr/core"

// VerifyRequest starts a verification of a guest's replica, follows it, or stops it.
type VerifyRequest struct {
	// ID and Node are those of the first answer. Without them a verification starts, unless one is already running.
	ID   string `json:"id,omitempty"`
	Node string `json:"node,omitempty"`

	MiBPerSecond uint64 `json:"mib_per_s,omitempty"` // the rate limit; 0: verify_mib_per_s of the guest's host
	Stop         bool   `json:"stop,omitempty"`      // stop the verification that is running

	// Automatic refuses to start while the guest's host runs another automatic verification.
	Automatic bool `json:"automatic,omitempty"`
}

// Verification is the progress of a comparison between a guest's disks and its replica. It is final once Done is set.
type Verification struct {
	ID     string `json:"id"`
	Domain string `json:"domain"`
	Node   string `json:"node"` // the guest's host, which runs the verification
	Done   bool   `json:"done"`
	Total  uint64 `json:"total_bytes"`
	// Saved is the directory on the backup host with the previous content of the repaired blocks.
	Saved string `json:"saved,omitempty"`
	core.Verification
}

// ChecksumRequest asks a backup host for the checksums of consecutive blocks of a replica, as its device has them now.
type ChecksumRequest struct {
	Generation uint64 `json:"generation"` // of the protection
	Disk       int    `json:"disk"`
	First      uint64 `json:"first"`
	Count      uint64 `json:"count"`             // MaxSums at most
	End        bool   `json:"end,omitempty"`     // no more requests follow, so the host can close its files
	Damaged    bool   `json:"damaged,omitempty"` // a difference was not repaired, so the host must mark the replica as failed
	// Save lists blocks that are about to be repaired. The host saves them, and answers with their directory instead
	// of checksums. The answer of a version that cannot save blocks is empty.
	Save *[]uint64 `json:"save,omitempty"`
	// NextData asks where the data continues instead of for checksums, as in SnapshotRead.
	NextData bool `json:"next_data,omitempty"`
}
