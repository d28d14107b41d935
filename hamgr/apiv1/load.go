package apiv1

import "time"

// Load is a measurement of an unprotected guest, and of the link to its future backup host. If a measurement fails,
// its value is omitted and its error is set.
type Load struct {
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	VCPUs       uint   `json:"vcpus,omitempty"`
	// DiskBytes is the most that the initial sync copies of the guest's disks.
	DiskBytes uint64 `json:"disk_bytes,omitempty"`

	// DirtyRate is how many bytes of the guest's memory changed within one second.
	DirtyRate  *uint64 `json:"dirty_bytes_per_s,omitempty"`
	DirtyError string  `json:"dirty_error,omitempty"`

	// Backup is the host at the other end of the link.
	Backup string `json:"backup"`
	// LinkRate is the bandwidth of one encrypted connection to that host, in bytes per second.
	LinkRate  uint64        `json:"link_bytes_per_s,omitempty"`
	RoundTrip time.Duration `json:"round_trip_ns,omitempty"`
	LinkError string        `json:"link_error,omitempty"`

	// SyncLimit is sync_mib_per_s of the guest's host, in bytes per second.
	SyncLimit uint64 `json:"sync_limit_bytes_per_s,omitempty"`
}

// Overhead is the predicted cost of protecting a guest in the default mode, at its current load.
type Overhead struct {
	// Load is the measurement that the prediction is based on.
	Load Load `json:"load"`
	// Estimate is omitted if a measurement has failed.
	Estimate *Estimate `json:"estimate,omitempty"`
}

// Estimate holds rough figures. It assumes tuned devices, and that the guest's changes do not compress.
type Estimate struct {
	// LinkPercent is the share of the link that replication needs. Above 100, the guest would be throttled.
	LinkPercent float64 `json:"link_percent"`
	// PauseMS is an assumed pause for one checkpoint. It is not measured, and the real pause can be much longer.
	PauseMS float64 `json:"pause_ms"`
	// LatencyMS is the latency added to a single request if the pause is PauseMS.
	LatencyMS float64 `json:"latency_ms"`
	// SyncSeconds is the time to send all of the guest's memory once. It does not include the disks.
	SyncSeconds float64 `json:"sync_s"`
	// DiskSyncSeconds is the time to copy DiskBytes before that, unless one of the hosts has slower storage.
	DiskSyncSeconds float64 `json:"disk_sync_s,omitempty"`
	// SyncThrottled is true if the guest would probably be throttled during the initial sync.
	SyncThrottled bool `json:"sync_throttled"`
}
