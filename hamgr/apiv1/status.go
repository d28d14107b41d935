package apiv1

import (
	"time"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/hamgr/core"
)

// NodeState is what the responding node's failure detector makes of a node. It is an alias, because other programs use
// NodeStatus.State as a string.
type NodeState = string

// The states of a node.
const (
	NodeAlive       = NodeState(judge.Alive)
	NodeSilent      = NodeState(judge.Silent)
	NodeDeaf        = NodeState(judge.Deaf)
	NodeSecondPath  = NodeState(judge.SecondPath)
	NodeProcessDown = NodeState(judge.ProcessDown)
	NodeUnknown     = NodeState("unknown") // it is not monitored: a node that is no manager hears only the managers
)

// NodeStatus is a node with its health, as the responding node sees it.
type NodeStatus struct {
	core.Node
	Manager     bool      `json:"manager"`
	State       NodeState `json:"state"` // alive, silent, deaf, second-path, process-down, unknown
	LastHeardMS *int64    `json:"last_heard_ms,omitempty"`
	Leader      bool      `json:"leader,omitempty"`
	Suspicions  uint64    `json:"suspicions"` // how often the responding node has suspected it
	// Faulty lists the kinds of the node's parts that are full, stalled or failed. Status.Parts has the details.
	Faulty []core.PartKind `json:"faulty,omitempty"`
	// StoppedLeft names the guests that are off, and that its drain has yet to move or to copy.
	StoppedLeft []string `json:"stopped_left,omitempty"`
	// Stays lists the reasons why a drained host cannot be emptied now.
	Stays []string `json:"stays,omitempty"`
	Stale bool     `json:"stale,omitempty"` // it comes from the last known state
	*Room          // nil for a witness, and if the host has not responded

	Verdict HostVerdict `json:"verdict,omitzero"`
	Actions HostActions `json:"actions,omitzero"`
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
	// Wait has the code and the facts of Waiting. It is also set during the brief waits of an ordinary failover.
	Wait core.Wait `json:"wait,omitzero"`
	// OutdatedQEMU is set if the guest runs an older QEMU than one that is installed. It says how to update the guest.
	OutdatedQEMU string `json:"outdated_qemu,omitempty"`
	// PreferRemoved is the value of --prefer if that host has been removed. It has no effect until the host joins again.
	PreferRemoved string `json:"prefer_removed,omitempty"`

	Verdict GuestVerdict `json:"verdict,omitzero"` // only in the status of the cluster, like Actions
	Actions GuestActions `json:"actions,omitzero"`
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
	OlderDisks []OlderDisks `json:"older_disks,omitempty"`
	// PendingReturn says which nodes still use the second network, although the first works again.
	PendingReturn string `json:"pending_return,omitempty"`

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
	// Problems lists everything that needs an operator's attention.
	Problems []Problem `json:"problems,omitzero"`
	// Parts has the health of the disks and guest networks of each node, with the guests that use them.
	Parts map[string][]core.PartRecord `json:"parts,omitempty"`
	// EventsSince is the time before which routine events have been discarded. Failovers are kept longer.
	EventsSince time.Time `json:"events_since,omitzero"`
	// ReadOnly is set if the caller has read-only access.
	ReadOnly bool `json:"read_only,omitempty"`

	Summary *Summary `json:"summary,omitempty"`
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

// Managers lists the nodes that vote in the cluster.
type Managers struct {
	Managers []NodeStatus `json:"managers"`
	Majority int          `json:"majority"`          // the number of votes that a decision needs
	Warning  string       `json:"warning,omitempty"` // a weakness of this set of managers

	Automatic bool `json:"automatic,omitempty"` // the cluster chooses its managers automatically

	Stale *Stale `json:"stale,omitempty"` // as in Status
}

// LimitsOf returns the failures that a guest would not survive.
func (s Status) LimitsOf(domain string) (list []core.Limit) {
	for _, l := range s.Limits {
		if one, ok := l.About(domain); ok {
			list = append(list, one)
		}
	}
	return list
}

// Known returns an error if the responding node has not loaded the cluster state yet. The absence of a guest from such
// a status means nothing.
func (s Status) Known() error {
	if s.Index > 0 {
		return nil
	}
	if s.Stale != nil && s.Leader == "" {
		return Failure(CodeUnreachable, "hamgr status shows the last known state", "%s", s.Stale.Reason)
	}
	return Failure(CodeUnreachable, "try again in a moment", "hamgr on %s has not loaded the cluster state yet", s.Node)
}

// IsDown reports whether the node is known to have a fault.
func (n NodeStatus) IsDown() bool { return n.State != NodeAlive && n.State != NodeUnknown }
