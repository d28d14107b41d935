package apiv1

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// ProtectRequest starts protecting a guest.
type ProtectRequest struct {
	Domain  string `json:"domain"`
	Backup  string `json:"backup,omitempty"`   // the only permitted backup host; by default hamgr chooses
	EpochMS int    `json:"epoch_ms,omitempty"` // the time between checkpoints; 0 for the node's default
	// MaxPause is the percentage of time for which the guest may be paused. Within that limit, an epoch ends as soon as
	// output is waiting. If it is 0, the default applies, unless EpochMS asks for epochs of a fixed length.
	MaxPause int             `json:"max_pause_percent,omitempty"`
	Mode     core.Mode       `json:"mode,omitempty"`    // the default is buffer
	Input    *bool           `json:"input,omitempty"`   // copy incoming packets; the default is true
	OnLoss   core.LossPolicy `json:"on_loss,omitempty"` // the default is stop

	Probe *ProbeRequest `json:"probe,omitempty"` // nil for no health probe

	CopyShared bool `json:"copy_shared,omitempty"` // also replicate disks on shared storage

	AntiAffinity string `json:"anti_affinity,omitempty"` // a group of guests that must run on different hosts

	After          []string `json:"after,omitempty"`            // protected guests that must start first
	AfterTimeoutMS int      `json:"after_timeout_ms,omitempty"` // how long to wait for them; 0 for five minutes
	// Prefer is the preferred host. The default is the host where the guest was protected, or was last moved to.
	Prefer string `json:"prefer,omitempty"`

	LoseNewer bool `json:"lose_newer_writes,omitempty"` // accept a guest that runs from outdated disks
}

// MaxPause was the default of ProtectRequest.MaxPause, and is still stored in older protections.
//
// Deprecated: Use DefaultMaxPause.
const MaxPause = 10

// The defaults of a ProtectRequest.
const (
	DefaultMaxPause = 50 // percent
	ProbeInterval   = 2 * time.Second
	ProbeFailures   = 3
	// RestartAfter is longer than most guests need to reboot, during which their probe fails too.
	RestartAfter    = 2 * time.Minute
	RestartsPerHour = 3
	// ProbeEpochs is how many epochs a probe may take. Each packet of the response waits for the end of an epoch and
	// for its commit.
	ProbeEpochs = 8
)

// ProbeTimeout returns the default probe timeout for a guest with the given epoch length.
func ProbeTimeout(epoch time.Duration) time.Duration { return max(time.Second, ProbeEpochs*epoch) }

// Protected is the response to a ProtectRequest.
type Protected struct {
	core.Protection
	Warning string `json:"warning,omitempty"` // why the protection may be less effective, and the remedy

	Differences []Difference `json:"differences,omitempty"` // how the protection changes the guest's behaviour
}

// ProbeRequest configures a health probe of the guest's service. Fields that are zero get their defaults.
type ProbeRequest struct {
	URL        string `json:"url"` // tcp://host:port, http://host:port/path, or agent
	IntervalMS int    `json:"interval_ms,omitempty"`
	TimeoutMS  int    `json:"timeout_ms,omitempty"`
	Failures   int    `json:"failures,omitempty"` // consecutive failures before the probe counts as failed

	OnFailure      string `json:"on_failure,omitempty"`        // alarm (the default) or restart
	RestartAfterMS int    `json:"restart_after_ms,omitempty"`  // how long the probe must fail before a restart
	Restarts       int    `json:"restarts_per_hour,omitempty"` // the maximum number of restarts per hour
}

// ChangeRequest changes the policy of a protected guest. Omitted fields keep their values. The others have the same
// meaning as in ProtectRequest.
type ChangeRequest struct {
	// EpochMS and MaxPause belong together: setting only one resets the other to its default.
	EpochMS      int             `json:"epoch_ms,omitempty"`
	MaxPause     int             `json:"max_pause_percent,omitempty"`
	Mode         core.Mode       `json:"mode,omitempty"`
	OnLoss       core.LossPolicy `json:"on_loss,omitempty"`
	Probe        *ProbeRequest   `json:"probe,omitempty"`         // an empty URL removes the probe
	AntiAffinity *string         `json:"anti_affinity,omitempty"` // an empty string removes the guest from its group
	SoloSeconds  *int            `json:"solo_s,omitempty"`        // how long to run without a replica; 0 ends that

	After          *[]string `json:"after,omitempty"` // an empty list removes the dependencies
	AfterTimeoutMS int       `json:"after_timeout_ms,omitempty"`
	Prefer         *string   `json:"prefer,omitempty"` // an empty string removes the preference
}

// FailoverRequest moves a guest to another host.
type FailoverRequest struct {
	// To is the destination, by default the backup host. Any other host receives a replica first.
	To  string `json:"to,omitempty"`
	Now bool   `json:"now,omitempty"` // resume from the last checkpoint without waiting for the primary
	// LoseNewer boots a lost guest from a stale replica (core.Spare). All later writes are lost.
	LoseNewer bool `json:"lose_newer_writes,omitempty"`
	// NoSeed gives the replica up at once, so that the guest is unprotected while its disks are copied to To.
	NoSeed bool `json:"no_seed,omitempty"`
	// Consent limits the harm that the move may do. Without it, the move may reboot the guest, or leave it without a
	// replica. It needs all nodes to be upgraded; see Status.EnforcesConsent.
	Consent *core.Consent `json:"consent,omitempty"`
}

// DrainRequest moves all protected guests off a host.
type DrainRequest struct {
	// UntilRestart returns the host to service when hamgr restarts on it. Otherwise it stays drained until hamgr
	// undrain.
	UntilRestart bool `json:"until_restart,omitempty"`
	// NoSeed gives replicas up at once, so that guests are unprotected while their disks are copied to other hosts.
	NoSeed bool `json:"no_seed,omitempty"`
	// Consent limits the harm that the drain may do, and adds to that of earlier requests for the same drain. A guest that
	// would suffer more stays on the host. A request without it lifts all limits.
	Consent *core.Consent `json:"consent,omitempty"`
}

// NodeStatus is a node with its health, as the responding node sees it.
type NodeStatus struct {
	core.Node
	Manager     bool   `json:"manager"`
	State       string `json:"state"` // alive, silent, deaf, second-path, process-down, unknown
	LastHeardMS *int64 `json:"last_heard_ms,omitempty"`
	Leader      bool   `json:"leader,omitempty"`
	Suspicions  uint64 `json:"suspicions"` // how often the responding node has suspected it
	// Faulty lists the kinds of the node's parts that are full, stalled or failed. Status.Parts has the details.
	Faulty []core.PartKind `json:"faulty,omitempty"`
	// Stays lists the reasons why a drained host cannot be emptied now.
	Stays []string `json:"stays,omitempty"`
	Stale bool     `json:"stale,omitempty"` // it comes from the last known state
	*Room          // nil for a witness, and if the host has not responded
}

// Room is a host's total capacity, and the capacity that is free for replicas.
type Room struct {
	MemoryTotal uint64 `json:"memory_total_bytes"`
	MemoryFree  uint64 `json:"memory_free_bytes"` // available to guests and replicas
	DiskTotal   uint64 `json:"disk_total_bytes"`  // of the file system that contains disk_dir
	DiskFree    uint64 `json:"disk_free_bytes"`

	Pools []core.Pool `json:"pools,omitempty"` // disk_dir, and the storage pools in which the host keeps copies

	QEMUVersion string `json:"qemu_version,omitempty"` // the installed version; running guests may have an older one

	Kept []KeptDisks `json:"kept_disks,omitempty"`
}

// KeptDisks describes old disks of a guest that nothing on the host uses. hamgr keeps them, because they may contain
// data that no other copy has.
type KeptDisks struct {
	Domain  string    `json:"domain"`
	Dir     string    `json:"dir"`
	Bytes   uint64    `json:"bytes"`
	Written time.Time `json:"written"` // the time of the last write
}

// ProtectionStatus is a protection with its primary's measurements. Stats is nil if the primary has not responded.
type ProtectionStatus struct {
	core.Protection
	Stats *Stats `json:"stats,omitempty"`
	// Waiting is set while the guest is down and cannot be started yet. It says what the guest waits for.
	Waiting string `json:"waiting,omitempty"`
	// OutdatedQEMU is set if the guest runs an older QEMU than one that is installed. It says how to update the guest.
	OutdatedQEMU string `json:"outdated_qemu,omitempty"`
}

// Status is the cluster as one node sees it.
type Status struct {
	Node        string             `json:"node"`   // the responding node
	Leader      string             `json:"leader"` // empty while none is known
	Index       uint64             `json:"index"`  // the last log index that it has applied
	Nodes       []NodeStatus       `json:"nodes"`
	Protections []ProtectionStatus `json:"protections"`
	Unprotected []Unprotected      `json:"unprotected,omitempty"`
	// OlderDisks lists the unprotected guests that use outdated disks.
	OlderDisks  []OlderDisks `json:"older_disks,omitempty"`
	ScaleGroups []string     `json:"scale_groups,omitempty"` // the names of the scale groups
	Warning     string       `json:"warning,omitempty"`      // as in Managers
	Network     []core.Unfit `json:"network,omitempty"`      // network faults between nodes, with remedies
	Limits      []core.Limit `json:"limits,omitempty"`       // failures that protected guests would not survive
	// Shortages lists the host failures after which there would be no capacity for new replicas.
	Shortages []core.Shortage `json:"shortages,omitempty"`

	// Stale is set if the host has no current state. Without a leader, the other fields show its last known state.
	Stale *Stale `json:"stale,omitempty"`
	// AlarmProblems lists the receivers that fail, and the managers that lack receivers.
	AlarmProblems []string `json:"alarm_problems,omitempty"`
	// Problems lists everything that needs an operator's attention. Older nodes omit it, so use AllProblems.
	Problems []Problem `json:"problems,omitzero"`
	// Parts has the health of the disks and guest networks of each node, with the guests that use them.
	Parts map[string][]core.PartRecord `json:"parts,omitempty"`
	// EventsSince is the time before which routine events have been discarded. Failovers are kept longer.
	EventsSince time.Time `json:"events_since,omitzero"`
}

// Unprotected is a running guest whose protection ended when it was last shut down.
type Unprotected struct {
	Domain   string    `json:"domain"`
	Node     string    `json:"node"`
	ShutDown time.Time `json:"shut_down"` // when it was shut down or saved
}

// OlderDisks is a guest that runs from outdated disks, or will after its next start.
type OlderDisks struct {
	Domain  string `json:"domain"`
	Node    string `json:"node"`
	Problem string `json:"problem"`
}

// String describes the problem to an operator.
func (o OlderDisks) String() string { return fmt.Sprintf("%s on %s: %s", o.Domain, o.Node, o.Problem) }

// String tells an operator what uses the space, and how to free it.
func (k KeptDisks) String() string {
	return fmt.Sprintf("holds unused disks of %s that may contain data found nowhere else (%d MiB, last written %s); "+
		"if you do not need them, remove %s",
		k.Domain, k.Bytes>>20, k.Written.UTC().Format(time.RFC3339), k.Dir)
}

// Managers lists the nodes that vote in the cluster.
type Managers struct {
	Managers []NodeStatus `json:"managers"`
	Majority int          `json:"majority"`          // the number of votes that a decision needs
	Warning  string       `json:"warning,omitempty"` // a weakness of this set of managers

	Automatic bool `json:"automatic,omitempty"` // the cluster chooses its managers automatically

	Stale *Stale `json:"stale,omitempty"` // as in Status
}

// RecoverRequest recovers a cluster that has lost its quorum. Without lists the nodes that are permanently lost.
type RecoverRequest struct {
	Without []string `json:"without"`
}

// RestoreRequest restores the protections of a saved state, in a cluster that protects nothing.
type RestoreRequest struct {
	File    json.RawMessage `json:"file"`              // in the format of package saved
	Without []string        `json:"without,omitempty"` // nodes that the operator declares permanently lost
}

// RestoreResult reports the outcome for each guest of a saved state.
type RestoreResult struct {
	Restored []core.Protection `json:"restored"`
	Left     []LeftGuest       `json:"left"`
	// Drained: nodes that were drained in the saved state, but are in service now.
	Drained []string `json:"drained,omitempty"`
}

// LeftGuest is a guest whose protection was not restored, with the reason.
type LeftGuest struct {
	Domain string `json:"domain"`
	Why    string `json:"why"`
}

// Role determines what a remote user may do.
type Role string

// The roles of users. Administering the cluster itself requires root on a node.
const (
	Viewer   Role = "viewer"   // has read-only access
	Operator Role = "operator" // can also protect and move guests, and drain hosts
	Monitor  Role = "monitor"  // can only report host events
)

// Roles lists all roles.
var Roles = []Role{Viewer, Operator, Monitor}

// User is a remote user, who authenticates with a client certificate.
type User struct {
	Name string `json:"name"`
	Role Role   `json:"role"`

	// Certificate is the fingerprint of the user's certificate. It is only set in a request.
	Certificate string `json:"certificate,omitempty"`

	// Expires is when the certificate expires. It is missing for users created by an older version.
	Expires time.Time `json:"expires,omitzero"`
}

// ID returns the name in the user's certificate.
func (u User) ID() string { return string(u.Role) + "/" + u.Name }

// ChaosOrder makes a host inject a fault from hamgr's catalogue, and revert it afterwards.
type ChaosOrder struct {
	Fault   string   `json:"fault"`
	Guest   string   `json:"guest,omitempty"`    // the target, unless the fault affects the whole host
	LastsMS int64    `json:"lasts_ms,omitempty"` // the time until the fault is reverted, if it can be
	Named   []string `json:"named"`              // the guests that the fault is allowed to affect

	Campaign string `json:"campaign"` // the campaign that has claimed the host
}

// ChaosClaim reserves a host for one chaos campaign, so that two campaigns cannot combine their faults. A campaign
// renews its claim for as long as it runs.
type ChaosClaim struct {
	Campaign string `json:"campaign"`       // any unique name
	Over     bool   `json:"over,omitempty"` // release the claim
}

// Chaos reports the injected fault on a host, and the guests that a fault would affect.
type Chaos struct {
	Node   string            `json:"node"`
	Guests []string          `json:"guests"`           // all guests that run on the host, or have a copy on it
	Fault  string            `json:"fault,omitempty"`  // the active fault
	Failed string            `json:"failed,omitempty"` // why the last fault could not be injected
	Stuck  string            `json:"stuck,omitempty"`  // why the last fault could not be reverted
	Lacks  map[string]string `json:"lacks,omitempty"`  // the faults that this host cannot inject, with the reasons
}
