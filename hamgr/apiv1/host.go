package apiv1

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/internal/shell"
)

// Stats contains a primary's measurements of one guest since its job started. Times are in milliseconds.
type Stats struct {
	Epochs    uint64  `json:"epochs"`
	PauseP50  float64 `json:"pause_ms_p50"`
	PauseP99  float64 `json:"pause_ms_p99"`
	CommitP50 float64 `json:"commit_ms_p50"`
	CommitP99 float64 `json:"commit_ms_p99"`
	DirtyP50  int64   `json:"dirty_pages_p50"`
	// OutputP50 and OutputP99 measure how long the guest's packets are held. They are only set if epochs end on output.
	OutputP50 float64 `json:"output_ms_p50,omitempty"`
	OutputP99 float64 `json:"output_ms_p99,omitempty"`
	Stood     float64 `json:"stood_percent"` // share of time paused for checkpoints
	Lost      float64 `json:"lost_percent"`  // as Stood, without the guest's idle time
	Rate      float64 `json:"bytes_per_s"`   // network traffic of the checkpoints

	// The guest's clock stops while it is paused. ClockKept is set if hamgr corrects the clock through the guest agent.
	// ClockBehind is the current lag, and ClockProblem says why the clock is not corrected.
	ClockKept    bool    `json:"clock_kept"`
	ClockBehind  float64 `json:"clock_behind_ms,omitempty"`
	ClockProblem string  `json:"clock_problem,omitempty"`
	// ClockLoss is the most that an uncorrected clock has recently lost, in seconds per minute.
	ClockLoss float64 `json:"clock_loss_s_per_min,omitempty"`

	Pages       uint64 `json:"pages"`
	ZeroPages   uint64 `json:"zero_pages"`
	BytesSent   uint64 `json:"bytes_sent"`
	Session     bool   `json:"session,omitempty"`  // checkpointing is active, starting or ending
	Asleep      bool   `json:"asleep,omitempty"`   // the guest has suspended itself to RAM
	Panicked    bool   `json:"panicked,omitempty"` // on_crash paused the guest after a panic
	SyncPercent int    `json:"sync_percent"`

	// SyncThrottle is the share of the guest's CPU time that is withheld so that its initial sync can catch up.
	SyncThrottle int `json:"sync_throttle_percent,omitempty"`

	SyncLimit uint64        `json:"sync_limit_bytes_per_s,omitempty"` // sync_mib_per_s of the guest's host
	Seed      *SeedProgress `json:"seed,omitempty"`                   // reported by the backup host while it seeds the disks

	DiskCopied  uint64 `json:"disk_copied"`            // bytes of the last session's initial disk sync
	ReplicaDisk uint64 `json:"replica_disk,omitempty"` // bytes that the backup host reports as used
	Backend     string `json:"buffer_backend,omitempty"`
	// These count outgoing packets. Held ones are currently blocked, by the buffer or because the host has no lease.
	// With the plug backend, the kernel does not count the bytes of packets that exceeded its limit.
	Held          uint64 `json:"held_packets"`
	HeldBytes     uint64 `json:"held_bytes"`
	Released      uint64 `json:"released_packets"`
	ReleasedBytes uint64 `json:"released_bytes"`
	Dropped       uint64 `json:"dropped_packets"`
	DroppedBytes  uint64 `json:"dropped_bytes"`
	Leased        bool   `json:"leased,omitempty"` // in mode checkpoint: a lease lets output pass

	// These count incoming packets, which are copied to the backup host so that they survive a failover.
	InputCopied   uint64 `json:"input_copied"`            // sent to the backup host
	InputKept     uint64 `json:"input_kept"`              // currently stored there
	InputDropped  uint64 `json:"input_dropped"`           // dropped there for lack of space
	InputMissing  uint64 `json:"input_missing"`           // lost on the way
	InputReplayed uint64 `json:"input_replayed"`          // delivered when the guest was restored on this host
	InputHeard    uint64 `json:"input_heard"`             // of those, received after the old host failed
	InputProblem  string `json:"input_problem,omitempty"` // why copies are currently missing
	// InputLapse explains why packets would not be copied between a crash of QEMU, on a host that stays up, and the
	// guest's restore.
	InputLapse string `json:"input_lapse,omitempty"`

	Unreachable string `json:"unreachable,omitempty"`  // why other hosts cannot reach the guest, and the remedy
	BlockedPort string `json:"blocked_port,omitempty"` // a bridge port of the guest or its replica that does not forward yet

	QEMUVersion  string `json:"qemu_version,omitempty"`  // the version that the guest is running on
	QEMUReplaced bool   `json:"qemu_replaced,omitempty"` // its host's QEMU was updated after that process started

	Function *FunctionStats `json:"function,omitempty"` // set for a network function, which has no checkpoints
}

// DomainInfo is a host's description of one of its guests, which the managers need in order to protect it.
type DomainInfo struct {
	Name        string            `json:"name"`
	UUID        string            `json:"uuid"`
	Running     bool              `json:"running"`
	State       string            `json:"state"`
	MemoryBytes uint64            `json:"memory_bytes"`
	Disks       bool              `json:"disks"`                  // the guest has writable disks
	Pools       map[string]uint64 `json:"pools,omitempty"`        // see core.Order
	SharedDisks []string          `json:"shared_disks,omitempty"` // those on shared storage, each with its location
	OnlyCopied  bool              `json:"only_copied,omitempty"`  // one of them cannot use an overlay, and must be copied
	OwnNetworks []string          `json:"own_networks,omitempty"` // libvirt networks that each host routes separately
	Problems    []string          `json:"problems"`               // why the guest cannot be protected
	ForBoot     []string          `json:"problems_for_restart"`   // the same for mode restart; nil from older hosts
	Warnings    []string          `json:"warnings,omitempty"`     // drawbacks that do not prevent protection

	// Findings has Problems, ForBoot and Warnings in structured form, or WhenOff if that is set. It is nil from older hosts.
	Findings *GuestFindings `json:"findings,omitempty"`

	Origins map[string]core.Origin `json:"origins,omitempty"` // the images that hamgr did not create, by target

	HugePages core.HugePages `json:"huge_pages,omitzero"` // the part of MemoryBytes that is in huge pages

	WhenOff *OffProblems `json:"when_off,omitempty"` // nil unless the guest is off, and from older hosts

	// WhenResynced has the problems that would keep a guest that is already protected from getting a new replica. It is
	// nil from older hosts.
	WhenResynced *OffProblems `json:"when_resynced,omitempty"`

	Differences []Difference `json:"differences,omitempty"` // in any mode; nil from older hosts

	SlowDevices []core.SlowDevice `json:"slow_devices"` // nil from older hosts

	Cards []core.NetworkCard `json:"cards,omitempty"`

	Function bool `json:"function,omitempty"` // this is a network function's program, not a guest
	Serves   bool `json:"serves,omitempty"`   // the function is active on this host
}

// GuestFindings are the results of a host's checks of one of its guests.
type GuestFindings struct {
	Checkpoints finding.List `json:"checkpoints,omitempty"` // what prevents the modes buffer and checkpoint
	Restart     finding.List `json:"restart,omitempty"`     // what prevents mode restart
	Warnings    finding.List `json:"warnings,omitempty"`
}

// NoESPWarning starts the warning of a host that cannot encrypt the copies of a guest's incoming packets.
const NoESPWarning = "the guest will be degraded, because ESP encryption is unavailable"

// OffProblems replaces DomainInfo.Problems and ForBoot for a guest that is off. It has what the definition alone shows.
type OffProblems struct {
	Problems []string `json:"problems"`
	ForBoot  []string `json:"problems_for_restart"`
}

// FunctionStats contains the measurements of a network function's program since it was started.
type FunctionStats struct {
	Address string  `json:"address,omitempty"` // the service address
	Problem string  `json:"problem,omitempty"` // what is wrong with that address
	Entries int     `json:"entries"`           // the current number of table entries
	Bytes   int     `json:"bytes"`             // the size of those entries
	Turns   uint64  `json:"turns"`             // the requests and packets handled
	DelayMS float64 `json:"delay_ms"`          // how long the backup took for its last acknowledgement
}

// HostGuest is a guest on one host, whether it is protected or not.
type HostGuest struct {
	Domain      string `json:"domain"`
	Node        string `json:"node"`
	UUID        string `json:"uuid"`
	MemoryBytes uint64 `json:"memory_bytes"`
	Running     bool   `json:"running"` // also true while it is paused
	Protected   bool   `json:"protected"`
	Snapshots   int    `json:"snapshots,omitempty"` // the number of its libvirt snapshots on this host
}

// SnapshotWarning says what a move or a failover does to the guest's libvirt snapshots. It is empty if there are none.
func (g HostGuest) SnapshotWarning() string {
	if g.Snapshots == 0 {
		return ""
	}
	return "the libvirt snapshots of " + g.Domain + " stay on " + g.Node + " with its current images, " +
		"and cannot be used on another host (hamgr backup and hamgr rollback work on all hosts)"
}

// CheckResult is one row in the output of hamgr check. A result that is OK and has advice is a warning.
type CheckResult struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"`
	Advice string `json:"advice,omitempty"`

	// Unknown is true if a measurement has failed. That does not fail the check, so OK is true as well.
	Unknown bool `json:"unknown,omitempty"`
	// Note is true if the result only informs, even though it may have advice.
	Note bool `json:"note,omitempty"`
	// Overhead is set only in the result named "overhead".
	Overhead *Overhead `json:"overhead,omitempty"`
}

// LogStatus describes a node's copy of the Raft log.
type LogStatus struct {
	Last     uint64            `json:"last"`     // the last index; 0 without a log, 1 right after bootstrap
	Applied  uint64            `json:"applied"`  // the last index that it has applied
	Managers map[string]string `json:"managers"` // the managers in its configuration file

	LastTerm uint64            `json:"last_term,omitempty"` // of the last log entry
	Voters   map[string]string `json:"voters,omitempty"`    // the managers at the end of its log, with their addresses
	Leader   string            `json:"leader,omitempty"`    // the leader that it follows

	Unwritable bool `json:"unwritable,omitempty"` // it cannot store its log
}

// History contains the measurements of the last hour, one per step and oldest first. A step without a measurement is
// nil. For several guests, it has the maximum of Output and Stood, and the sum of Rate.
type History struct {
	End  time.Time `json:"end"` // the end of the last step
	Step int       `json:"step_s"`
	// Output is how long outgoing packets were held, or the commit latency if that is not measured.
	Output []*float64 `json:"output_ms"`
	Stood  []*float64 `json:"stood_percent"` // the share of time paused for checkpoints
	Rate   []*float64 `json:"bytes_per_s"`   // the network traffic of the checkpoints
}

// Wake returns the virsh command that makes a guest run, given its DomainInfo.State.
func Wake(guest, state string) string {
	do := "start"
	switch state {
	case "paused":
		do = "resume"
	case "suspended by the guest":
		do = "dompmwakeup"
	}
	return "virsh " + do + " " + shell.Arg(guest)
}

// GuestRow returns the name of the first CheckResult for a guest. An older node ignores the guest in the request and
// checks itself, which a client can tell by the absence of this row.
func GuestRow(domain string) string { return "guest " + domain }

// Difference is a way in which a protected guest behaves differently from an unprotected one.
type Difference struct {
	Code    string   `json:"code"`  // identifies the difference in the manual
	Modes   []string `json:"modes"` // the protection modes in which it applies
	Effect  string   `json:"effect"`
	Advice  string   `json:"advice,omitempty"`
	Warning bool     `json:"warning,omitempty"` // the guest's owner should act on the advice
}

// Load is a measurement of an unprotected guest, and of the link to its future backup host. If a measurement fails,
// its value is omitted and its error is set.
type Load struct {
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	VCPUs       uint   `json:"vcpus,omitempty"`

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
	// SyncThrottled is true if the guest would probably be throttled during the initial sync.
	SyncThrottled bool `json:"sync_throttled"`
}

// Reloaded is the result of reloading a node's configuration file.
type Reloaded struct {
	Node string `json:"node"`
	// Applied lists the keys whose new values are now in effect.
	Applied []string `json:"applied"`
	// NeedRestart lists the changed keys that take effect only when hamgr is restarted.
	NeedRestart []string `json:"need_restart"`
}
