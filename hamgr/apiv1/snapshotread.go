package apiv1

// SnapshotRead asks for blocks of 64 KiB, or for their 16-byte checksums. A request for neither only renews the lease.
type SnapshotRead struct {
	Disk   int      `json:"disk"`             // index in Snapshot.Disks
	Blocks []uint64 `json:"blocks,omitempty"` // the blocks to read, at most MaxBlocks
	First  uint64   `json:"first,omitempty"`  // the first block whose checksum is returned
	Sums   uint64   `json:"sums,omitempty"`   // the number of checksums, at most MaxSums
	End    bool     `json:"end,omitempty"`    // end the snapshot instead of reading

	// Allocation asks for one byte per block instead of the checksums: 0 if the block is certainly empty, otherwise
	// 1.
	Allocation bool `json:"allocation,omitempty"`
	// NextData asks for a block number as 8 big-endian bytes. All blocks from First up to that one are empty.
	NextData bool `json:"next_data,omitempty"`
	// Since is one of Snapshot.EarlierBitmaps. Blocks that were not written since that snapshot are then not read, and
	// have the text "unchanged block." in place of a checksum.
	Since string `json:"since,omitempty"`
}

// UnchangedSum replaces the checksum of a block that SnapshotRead.Since has excluded.
const UnchangedSum = "unchanged block."

// The limits of a SnapshotRead.
const (
	MaxBlocks = 128
	MaxSums   = 4096
)
