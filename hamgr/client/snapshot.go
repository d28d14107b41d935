package client

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// SnapshotRequest asks for a guest's disks as of one checkpoint.
type SnapshotRequest struct {
	Freeze string `json:"freeze,omitempty"` // its file systems, through its agent: one of the Freeze constants; empty: FreezeAuto
}

// The values of SnapshotRequest.Freeze.
const (
	FreezeAuto = "auto" // if it has an agent
	FreezeOn   = "on"   // without one there is no snapshot
	FreezeOff  = "off"
)

// The values of Snapshot.Consistency.
const (
	CrashConsistent = "crash"  // as after a power cut
	Frozen          = "frozen" // its file systems were
	WasOff          = "off"    // the guest was
)

// SnapshotLease is how long a snapshot lasts that nobody reads.
const SnapshotLease = 2 * time.Minute

// Snapshot is a guest's disks as of one checkpoint, on the host that has its replica.
type Snapshot struct {
	ID     string    `json:"id"`
	Node   string    `json:"node"`
	Domain string    `json:"domain"`
	UUID   string    `json:"uuid"`
	Time   time.Time `json:"time"`

	Consistency string  `json:"consistency"`
	FrozenMS    float64 `json:"frozen_ms,omitempty"`  // for how long
	NotFrozen   string  `json:"not_frozen,omitempty"` // why

	Disks    []SnapshotDisk `json:"disks"`
	XML      string         `json:"xml"` // the guest's definition, with its secrets
	Firmware *Firmware      `json:"firmware,omitempty"`
}

// SnapshotDisk is one that the guest writes to.
type SnapshotDisk struct {
	Target string `json:"target"`
	Size   uint64 `json:"size"` // bytes
}

// Firmware is what a guest keeps beside its disks, as the files that its host has.
type Firmware struct {
	Variables []byte `json:"nvram,omitempty"` // of UEFI
	TPM       []byte `json:"tpm,omitempty"`
}

// SnapshotRead asks for blocks of 64 KiB, or for their checksums of 16 bytes. One that asks for neither renews the lease.
type SnapshotRead struct {
	Disk   int      `json:"disk"`             // index in Snapshot.Disks
	Blocks []uint64 `json:"blocks,omitempty"` // MaxBlocks at most
	First  uint64   `json:"first,omitempty"`  // the checksums of Sums blocks from this one on
	Sums   uint64   `json:"sums,omitempty"`   // MaxSums at most
	End    bool     `json:"end,omitempty"`    // instead: the snapshot ends
}

// The limits of a SnapshotRead.
const (
	MaxBlocks = 128
	MaxSums   = 4096
)

// Octets are an answer that is not JSON.
type Octets []byte

// Snapshot begins one of a protected guest.
func (c *Client) Snapshot(ctx context.Context, domain string, q SnapshotRequest) (s Snapshot, err error) {
	return guestSnapshot.ask(ctx, c, domain, "", &q)
}

// SnapshotHere is Snapshot for a guest that runs on the node that is asked.
func (c *Client) SnapshotHere(ctx context.Context, domain string, q SnapshotRequest) (s Snapshot, err error) {
	return guestSnapshot.ask(ctx, c, domain, "?here", &q)
}

var guestSnapshot = guestPart[SnapshotRequest, Snapshot]{command: "backup", path: "/snapshots", to: "back up"}

// ReadSnapshot reads one that a node has; without a name, the node that is asked.
func (c *Client) ReadSnapshot(ctx context.Context, node, id string, q SnapshotRead) (data Octets, err error) {
	err = c.Do(ctx, http.MethodPost, "/v1/snapshots/"+url.PathEscape(id)+"?node="+url.QueryEscape(node), q, &data)
	return data, err
}
