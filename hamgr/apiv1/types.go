package apiv1

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// ProtectRequest asks for a protection.
type ProtectRequest struct {
	Domain  string `json:"domain"`
	Backup  string `json:"backup,omitempty"`   // the only node allowed; empty: chosen
	EpochMS int    `json:"epoch_ms,omitempty"` // between two checkpoints; 0: the node's default
	// MaxPause is the share of its time, in percent, for which the guest may stand still: epochs end when output waits. 0: the default, or,
	// with EpochMS, epochs of that length.
	MaxPause int             `json:"max_pause_percent,omitempty"`
	Mode     core.Mode       `json:"mode,omitempty"`    // empty: buffer
	Input    *bool           `json:"input,omitempty"`   // copy the guest's input to the backup; none: yes
	OnLoss   core.LossPolicy `json:"on_loss,omitempty"` // empty: stop

	Probe *ProbeRequest `json:"probe,omitempty"` // none: the service is not asked

	CopyShared bool `json:"copy_shared,omitempty"` // also disks on shared storage

	AntiAffinity string `json:"anti_affinity,omitempty"` // group of guests of which no two are to be on one host; empty: none

	After          []string `json:"after,omitempty"`            // protected guests after which it starts
	AfterTimeoutMS int      `json:"after_timeout_ms,omitempty"` // how long it waits for them; 0: five minutes
	Prefer         string   `json:"prefer,omitempty"`           // its home; empty: where it was protected, or moved to

	LoseNewer bool `json:"lose_newer_writes,omitempty"` // also a guest that runs from older disks than its newest
}

// The defaults of a ProtectRequest.
const (
	MaxPause      = 10 // percent
	ProbeInterval = 2 * time.Second
	ProbeFailures = 3
	// RestartAfter is longer than most guests need to reboot, during which they do not answer either.
	RestartAfter    = 2 * time.Minute
	RestartsPerHour = 3
	// ProbeEpochs is how many epochs an answer may take: each of its packets waits for the end of one, and for the commit of that.
	ProbeEpochs = 8
)

// ProbeTimeout is the default for a guest with this epoch.
func ProbeTimeout(epoch time.Duration) time.Duration { return max(time.Second, ProbeEpochs*epoch) }

// Protected is the answer to a ProtectRequest.
type Protected struct {
	core.Protection
	Warning string `json:"warning,omitempty"` // why it may be of little use, and what to do
}

// ProbeRequest asks for a probe of the guest's service; what is 0 has a default.
type ProbeRequest struct {
	URL        string `json:"url"` // tcp://host:port, http://host:port/path, or agent
	IntervalMS int    `json:"interval_ms,omitempty"`
	TimeoutMS  int    `json:"timeout_ms,omitempty"`
	Failures   int    `json:"failures,omitempty"` // in a row, until it counts

	OnFailure      string `json:"on_failure,omitempty"`        // alarm or restart; empty: alarm
	RestartAfterMS int    `json:"restart_after_ms,omitempty"`  // for so long it has not answered
	Restarts       int    `json:"restarts_per_hour,omitempty"` // at most
}

// ChangeRequest changes a protection while it is in force. What is not in it stays as it is; the rest means what it does in a
// ProtectRequest.
type ChangeRequest struct {
	EpochMS      int             `json:"epoch_ms,omitempty"` // with MaxPause: one of them without the other has the other's default
	MaxPause     int             `json:"max_pause_percent,omitempty"`
	Mode         core.Mode       `json:"mode,omitempty"`
	OnLoss       core.LossPolicy `json:"on_loss,omitempty"`
	Probe        *ProbeRequest   `json:"probe,omitempty"`         // without a URL: the service is not asked any more
	AntiAffinity *string         `json:"anti_affinity,omitempty"` // empty: it is in no group any more
	SoloSeconds  *int            `json:"solo_s,omitempty"`        // for how long it is to run without a replica; 0: no more

	After          *[]string `json:"after,omitempty"` // empty: it waits for none any more
	AfterTimeoutMS int       `json:"after_timeout_ms,omitempty"`
	Prefer         *string   `json:"prefer,omitempty"` // empty: none any more
}

// FailoverRequest moves a domain to its backup.
type FailoverRequest struct {
	To  string `json:"to,omitempty"`  // the host; if it is not the backup, it gets the replica first. Empty: the backup
	Now bool   `json:"now,omitempty"` // from the last checkpoint, whatever its primary does
	// LoseNewer has a lost guest booted from an older copy of its disks (core.Spare). What was written since is missing.
	LoseNewer bool `json:"lose_newer_writes,omitempty"`
}

// DrainRequest has a node emptied.
type DrainRequest struct {
	UntilRestart bool `json:"until_restart,omitempty"` // it is used again when its hamgr is started again; otherwise after undrain
}

// NodeStatus is a node and what is known of its health.
type NodeStatus struct {
	core.Node
	Manager     bool   `json:"manager"`
	State       string `json:"state"` // alive, silent, deaf, second-path, process-down, unknown
	LastHeardMS *int64 `json:"last_heard_ms,omitempty"`
	Leader      bool   `json:"leader,omitempty"`
	Suspicions  uint64 `json:"suspicions"` // how often the answering node has begun to suspect it
	// Stays is why a host that is drained cannot be emptied now.
	Stays []string `json:"stays,omitempty"`
	Stale bool     `json:"stale,omitempty"` // it comes from the last known state
	*Room          // nil: it has not said, or has no guests
}

// Room is what a host has, and has left for replicas.
type Room struct {
	MemoryTotal uint64 `json:"memory_total_bytes"`
	MemoryFree  uint64 `json:"memory_free_bytes"` // for the memory of guests
	DiskTotal   uint64 `json:"disk_total_bytes"`  // of the file system with disk_dir
	DiskFree    uint64 `json:"disk_free_bytes"`

	Kept []KeptDisks `json:"kept_disks,omitempty"`
}

// KeptDisks are a guest's, of former times, that no guest of the host uses. hamgr does not delete them, as they may have what no other copy has.
type KeptDisks struct {
	Domain  string    `json:"domain"`
	Dir     string    `json:"dir"`
	Bytes   uint64    `json:"bytes"`
	Written time.Time `json:"written"` // the last time
}

// ProtectionStatus is a protection and its primary's measurements, when it answers.
type ProtectionStatus struct {
	core.Protection
	Stats *Stats `json:"stats,omitempty"`
	// Waiting is set while the guest is down and cannot be started yet. It says what the guest waits for.
	Waiting string `json:"waiting,omitempty"`
}

// Status is the cluster as one node sees it.
type Status struct {
	Node        string             `json:"node"`   // who says so
	Leader      string             `json:"leader"` // empty while none is known
	Index       uint64             `json:"index"`  // of the newest decision it knows
	Nodes       []NodeStatus       `json:"nodes"`
	Protections []ProtectionStatus `json:"protections"`
	Unprotected []Unprotected      `json:"unprotected,omitempty"`
	OlderDisks  []OlderDisks       `json:"older_disks,omitempty"`  // guests without protection that go back in time
	ScaleGroups []string           `json:"scale_groups,omitempty"` // their names
	Warning     string             `json:"warning,omitempty"`      // of Managers
	Network     []core.Unfit       `json:"network,omitempty"`      // what is wrong between the nodes, and what helps
	Limits      []core.Limit       `json:"limits,omitempty"`       // failures that would be too much, though guests are protected
	Shortages   []core.Shortage    `json:"shortages,omitempty"`    // failures after which guests would find no place for a new replica

	// Stale is set if the host has no current state. Without a leader, the other fields show its last known state.
	Stale *Stale `json:"stale,omitempty"`
	// AlarmProblems lists the receivers that fail, and the managers that lack receivers.
	AlarmProblems []string `json:"alarm_problems,omitempty"`
	// EventsSince is the time before which routine events have been discarded. Failovers are kept longer.
	EventsSince time.Time `json:"events_since,omitzero"`
}

// Unprotected is a guest that runs again after it was shut down, which has ended its protection.
type Unprotected struct {
	Domain   string    `json:"domain"`
	Node     string    `json:"node"`
	ShutDown time.Time `json:"shut_down"` // or saved
}

// OlderDisks is a guest that runs from older disks than its newest, or will from its next start on.
type OlderDisks struct {
	Domain  string `json:"domain"`
	Node    string `json:"node"`
	Problem string `json:"problem"`
}

// String is for its operator.
func (o OlderDisks) String() string { return fmt.Sprintf("%s on %s: %s", o.Domain, o.Node, o.Problem) }

// String is for those who look for what takes room.
func (k KeptDisks) String() string {
	return fmt.Sprintf("holds unused disks of %s that may contain data found nowhere else (%d MiB, last written %s); "+
		"if you do not need them, remove %s",
		k.Domain, k.Bytes>>20, k.Written.UTC().Format(time.RFC3339), k.Dir)
}

// Managers are who votes in the cluster.
type Managers struct {
	Managers []NodeStatus `json:"managers"`
	Majority int          `json:"majority"`          // so many of them decide
	Warning  string       `json:"warning,omitempty"` // what an operator should know about them

	Automatic bool `json:"automatic,omitempty"` // the cluster chooses them

	Stale *Stale `json:"stale,omitempty"` // as in Status
}

// RecoverRequest names hosts that are gone for good.
type RecoverRequest struct {
	Without []string `json:"without"`
}

// RestoreRequest asks for what a saved state orders, in a cluster that protects nothing.
type RestoreRequest struct {
	File    json.RawMessage `json:"file"`              // package saved
	Without []string        `json:"without,omitempty"` // nodes that are gone for good, by the operator's word
}

// RestoreResult says what came of each guest of a saved state.
type RestoreResult struct {
	Restored []core.Protection `json:"restored"`
	Left     []LeftGuest       `json:"left"`
	Drained  []string          `json:"drained,omitempty"` // nodes that were drained when the state was saved, and are used now
}

// LeftGuest is a guest that is left as it is, and why.
type LeftGuest struct {
	Domain string `json:"domain"`
	Why    string `json:"why"`
}

// Role says what a user may do.
type Role string

// The roles of users. Administrators of the cluster are root on a node.
const (
	Viewer   Role = "viewer"   // may look
	Operator Role = "operator" // may also protect and move guests, and drain nodes
	Monitor  Role = "monitor"  // may say that a host fails, and nothing else
)

// Roles are all there are.
var Roles = []Role{Viewer, Operator, Monitor}

// User may use the API from a machine that is no node.
type User struct {
	Name string `json:"name"`
	Role Role   `json:"role"`

	// Certificate is the fingerprint of the one that is to count, in a request.
	Certificate string `json:"certificate,omitempty"`

	// Expires is when the certificate expires. It is missing for users created by an older version.
	Expires time.Time `json:"expires,omitzero"`
}

// ID is the name in the user's certificate.
func (u User) ID() string { return string(u.Role) + "/" + u.Name }

// ChaosOrder has a host do something of hamgr's catalogue of failures to itself, and undo it.
type ChaosOrder struct {
	Fault   string   `json:"fault"`
	Guest   string   `json:"guest,omitempty"`    // to which it is done, if not to the whole host
	LastsMS int64    `json:"lasts_ms,omitempty"` // until it is undone, for what can be
	Named   []string `json:"named"`              // the guests that may suffer

	Campaign string `json:"campaign"` // that has claimed the host
}

// ChaosClaim is made again and again while failures are done on purpose: two who do so would not know of each other's.
type ChaosClaim struct {
	Campaign string `json:"campaign"`       // any name that nobody else has
	Over     bool   `json:"over,omitempty"` // others may begin
}

// Chaos is what a host does to itself, and what would suffer there.
type Chaos struct {
	Node   string            `json:"node"`
	Guests []string          `json:"guests"`           // that run there, protected or not, or have a replica or another copy there
	Fault  string            `json:"fault,omitempty"`  // in force
	Failed string            `json:"failed,omitempty"` // why the last one was not done
	Stuck  string            `json:"stuck,omitempty"`  // why the last one is not undone
	Lacks  map[string]string `json:"lacks,omitempty"`  // failures that this host cannot do, and why
}
