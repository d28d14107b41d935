package apiv1

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// Stats is what a primary has measured since its job began. Times in milliseconds.
type Stats struct {
	Epochs    uint64  `json:"epochs"`
	PauseP50  float64 `json:"pause_ms_p50"`
	PauseP99  float64 `json:"pause_ms_p99"`
	CommitP50 float64 `json:"commit_ms_p50"`
	CommitP99 float64 `json:"commit_ms_p99"`
	DirtyP50  int64   `json:"dirty_pages_p50"`
	OutputP50 float64 `json:"output_ms_p50,omitempty"` // from when the guest has sent something until it left the host; where epochs end when output waits
	OutputP99 float64 `json:"output_ms_p99,omitempty"`
	Stood     float64 `json:"stood_percent"` // the share of its time for which the guest has stood still for checkpoints
	Lost      float64 `json:"lost_percent"`  // the same, but for when the guest had nothing to do
	Rate      float64 `json:"bytes_per_s"`   // what checkpoints take of the network

	// The guest's clock stands still with it. ClockKept says that the guest gets that time back through its agent, and
	// ClockBehind what it lacks at the moment. ClockProblem is why it does not.
	ClockKept    bool    `json:"clock_kept"`
	ClockBehind  float64 `json:"clock_behind_ms,omitempty"`
	ClockProblem string  `json:"clock_problem,omitempty"`

	Pages       uint64 `json:"pages"`
	ZeroPages   uint64 `json:"zero_pages"`
	BytesSent   uint64 `json:"bytes_sent"`
	Session     bool   `json:"session,omitempty"`  // checkpoints are made, or begun or ended at the moment
	Asleep      bool   `json:"asleep,omitempty"`   // the guest has suspended itself to memory
	Panicked    bool   `json:"panicked,omitempty"` // the guest stands still since its kernel panicked, by its on_crash
	SyncPercent int    `json:"sync_percent"`

	// SyncThrottle is the share of the guest's CPU time that is withheld so that its initial sync can catch up.
	SyncThrottle int `json:"sync_throttle_percent,omitempty"`

	DiskCopied  uint64 `json:"disk_copied"`            // bytes of the first copy of the disks, in the last session
	ReplicaDisk uint64 `json:"replica_disk,omitempty"` // bytes that the disks take on the backup, as that says
	Backend     string `json:"buffer_backend,omitempty"`
	// Output: Held is now, by the buffer or for want of a lease. The plug's kernel does not
	// count the bytes of what was over its limit.
	Held          uint64 `json:"held_packets"`
	HeldBytes     uint64 `json:"held_bytes"`
	Released      uint64 `json:"released_packets"`
	ReleasedBytes uint64 `json:"released_bytes"`
	Dropped       uint64 `json:"dropped_packets"`
	DroppedBytes  uint64 `json:"dropped_bytes"`
	Leased        bool   `json:"leased,omitempty"` // mode checkpoint: the output is open by this host's lease

	// Packets of the guest's input: copied to the backup, and there kept now, dropped for
	// want of room, not arrived; given to this guest when it was restored here, of which
	// heard are those that came after its old host was gone.
	InputCopied   uint64 `json:"input_copied"`
	InputKept     uint64 `json:"input_kept"`
	InputDropped  uint64 `json:"input_dropped"`
	InputMissing  uint64 `json:"input_missing"`
	InputReplayed uint64 `json:"input_replayed"`
	InputHeard    uint64 `json:"input_heard"`
	InputProblem  string `json:"input_problem,omitempty"` // why copies are missing now
	// InputLapse is why there would be no copies of what comes between the end of QEMU, on a
	// host that lives, and the guest's restore.
	InputLapse string `json:"input_lapse,omitempty"`

	Unreachable string `json:"unreachable,omitempty"` // why other hosts cannot reach the guest here, and what helps

	Function *FunctionStats `json:"function,omitempty"` // of a network function, which has no checkpoints
}

// DomainInfo is what the managers ask an agent of a domain.
type DomainInfo struct {
	Name        string   `json:"name"`
	UUID        string   `json:"uuid"`
	Running     bool     `json:"running"`
	State       string   `json:"state"`
	MemoryBytes uint64   `json:"memory_bytes"`
	Disks       bool     `json:"disks"`                  // it has writable ones
	SharedDisks []string `json:"shared_disks,omitempty"` // of these, what other hosts reach, too, each with what it is on
	OnlyCopied  bool     `json:"only_copied,omitempty"`  // one of these can only be protected as a copy
	OwnNetworks []string `json:"own_networks,omitempty"` // of libvirt, which each host routes by itself
	Problems    []string `json:"problems"`               // why it cannot be protected
	ForBoot     []string `json:"problems_for_restart"`   // why not in mode restart either; nil: an older host, which does not say
	Warnings    []string `json:"warnings,omitempty"`     // what is worse than it could be while it is protected

	Origins map[string]core.Origin `json:"origins,omitempty"` // its images that hamgr has not made, by target

	HugePages core.HugePages `json:"huge_pages,omitzero"` // the part of MemoryBytes that is in huge pages

	WhenOff *OffProblems `json:"when_off,omitempty"` // nil: it is not off, or an older host does not say

	SlowDevices []core.SlowDevice `json:"slow_devices"` // nil: an older host, which does not say

	Cards []core.NetworkCard `json:"cards,omitempty"`

	Function bool `json:"function,omitempty"` // it is no domain, but the program of a network function
	Serves   bool `json:"serves,omitempty"`   // of a function: here, and not on another host
}

// NoESPWarning starts the warning of a host that cannot encrypt the copies of a guest's incoming packets.
const NoESPWarning = "the guest will be degraded, because ESP encryption is unavailable"

// OffProblems are DomainInfo's for a guest that is off, as far as its definition shows them.
type OffProblems struct {
	Problems []string `json:"problems"`
	ForBoot  []string `json:"problems_for_restart"`
}

// FunctionStats are of the program of a network function, since it was started.
type FunctionStats struct {
	Address string  `json:"address,omitempty"` // at which it serves
	Problem string  `json:"problem,omitempty"` // with that
	Entries int     `json:"entries"`           // of its tables, now
	Bytes   int     `json:"bytes"`             // of these
	Turns   uint64  `json:"turns"`             // requests and packets
	DelayMS float64 `json:"delay_ms"`          // until the backup has acknowledged what was sent last
}

// HostGuest is a guest that a host has, whether anybody protects it or not.
type HostGuest struct {
	Domain      string `json:"domain"`
	Node        string `json:"node"`
	UUID        string `json:"uuid"`
	MemoryBytes uint64 `json:"memory_bytes"`
	Running     bool   `json:"running"` // or paused
	Protected   bool   `json:"protected"`
}

// CheckResult is one line of hamgr check. One that is OK and has advice is a warning.
type CheckResult struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"`
	Advice string `json:"advice,omitempty"`
}

// LogStatus is how far a node has got with the cluster's log.
type LogStatus struct {
	Last     uint64            `json:"last"`     // the end of its log; 0: it has none, 1: it has begun one and nothing more
	Applied  uint64            `json:"applied"`  // up to where it has followed
	Managers map[string]string `json:"managers"` // those it was configured with

	LastTerm uint64            `json:"last_term,omitempty"` // of the last log entry
	Voters   map[string]string `json:"voters,omitempty"`    // the managers at the end of its log, with their addresses
	Leader   string            `json:"leader,omitempty"`    // the leader that it follows
}

// History is what hosts have measured in the last hour, in steps, the oldest first. nil: nothing was measured. Of several guests it has
// the highest delay and share, and the sum of the bytes.
type History struct {
	End    time.Time  `json:"end"` // of the last step
	Step   int        `json:"step_s"`
	Output []*float64 `json:"output_ms"`     // how long output has waited for its checkpoint; where that is not measured, how long a commit took
	Stood  []*float64 `json:"stood_percent"` // the share of its time for which the guest has stood still for checkpoints
	Rate   []*float64 `json:"bytes_per_s"`   // what checkpoints took of the network
}

// Wake is the command that has a guest run which is in another state of DomainInfo's.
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

// GuestRow names the first row of a guest's check. A hamgr that knows only the check of a node answers with that, and without this row.
func GuestRow(domain string) string { return "guest " + domain }
