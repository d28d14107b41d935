package apiv1

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// VerifyRequest starts a verification of a guest's replica, follows it, or stops it.
type VerifyRequest struct {
	// ID and Node are those of the first answer. Without them a verification starts, unless one is already running.
	ID   string `json:"id,omitempty"`
	Node string `json:"node,omitempty"`

	MiBPerSecond uint64 `json:"mib_per_s,omitempty"` // the rate limit; 0: verify_mib_per_s of the guest's host
	Stop         bool   `json:"stop,omitempty"`      // stop the verification that is running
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
	Damaged    bool   `json:"damaged,omitempty"` // a repair did not hold, so the host must mark the replica as failed
	// Save lists blocks that are about to be repaired. The host saves them, and answers with their directory instead
	// of checksums. The answer of a version that cannot save blocks is empty.
	Save *[]uint64 `json:"save,omitempty"`
	// NextData asks where the data continues instead of for checksums, as in SnapshotRead.
	NextData bool `json:"next_data,omitempty"`
}

// RehearsalRequest starts a rehearsal, or asks for its progress.
type RehearsalRequest struct {
	// ID and Node are those of the first response. Without them, a new rehearsal starts.
	ID   string `json:"id,omitempty"`
	Node string `json:"node,omitempty"`
	// TimeoutS is how many seconds the guest may take to pass its probe. The default is 30, or 300 if it is booted.
	TimeoutS int `json:"timeout_s,omitempty"`
}

// Rehearsal is a test start of a guest from its replica, in an isolated network.
type Rehearsal struct {
	ID     string    `json:"id"`
	Domain string    `json:"domain"`
	Node   string    `json:"node"`
	Boots  bool      `json:"boots,omitempty"` // the replica has no memory, so the guest is booted
	Probe  string    `json:"probe,omitempty"`
	Of     time.Time `json:"replica_of,omitzero"` // the time of the replica's state

	Done       bool    `json:"done"`
	Failed     string  `json:"failed,omitempty"`      // why the guest would not work after a failover
	AnsweredMS float64 `json:"answered_ms,omitempty"` // the time from its start until it passed its probe
}

// String returns the result as one line.
func (r Rehearsal) String() string {
	verb := "resumed"
	if r.Boots {
		verb = "booted"
	}
	did := fmt.Sprintf("%s %s from its replica of %s on %s", r.Domain, verb, r.Of.Format(time.RFC3339), r.Node)
	switch {
	case r.Failed != "":
		return fmt.Sprintf("%s failed its rehearsal on %s: %s", r.Domain, r.Node, r.Failed)
	case r.Probe == "":
		return did + "; it has no health probe, so only QEMU was checked"
	}
	return fmt.Sprintf("%s and passed its probe after %.1f s", did, r.AnsweredMS/1000)
}
