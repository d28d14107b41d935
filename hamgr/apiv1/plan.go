package apiv1

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// PlanStep is one step of a plan that is checked before any step is carried out. It protects, changes or unprotects
// one guest.
type PlanStep struct {
	Guest   string          `json:"guest"`
	Protect *ProtectRequest `json:"protect,omitempty"`
	Change  *ChangeRequest  `json:"change,omitempty"` // without Protect and Change, the step unprotects the guest
	// Reserved is the memory in bytes that the replicas of earlier steps will take, by host.
	Reserved map[string]uint64 `json:"reserved_bytes,omitempty"`
}

// PlanStepResult says where a step that protects a guest would put its replica, and how much memory that takes.
type PlanStepResult struct {
	Backup      string `json:"backup,omitempty"`
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
}

// Work is a drain, a move or a balance whose effects the leader is to predict. Exactly one of Drain, Move and Balance
// must be set.
type Work struct {
	Drain        string `json:"drain,omitempty"` // the host to drain
	UntilRestart bool   `json:"until_restart,omitempty"`

	Move string `json:"move,omitempty"` // the guest to move
	To   string `json:"to,omitempty"`   // its destination, by default its backup host

	Balance bool     `json:"balance,omitempty"`
	Guests  []string `json:"guests,omitempty"` // the guests to return to their preferred hosts, by default all

	NoSeed bool `json:"no_seed,omitempty"`

	// Allowed is harm that the operator accepts in advance, so that a guest of a drain does not wait to avoid it.
	Allowed core.Consent `json:"allowed,omitzero"`
}

// EnforcesConsent reports whether all nodes are new enough for requests with a core.Consent.
func (s Status) EnforcesConsent() bool {
	older := func(n NodeStatus) bool { return n.Level() < core.Since["Request.consent"] }
	return len(s.Nodes) > 0 && !slices.ContainsFunc(s.Nodes, older)
}

// MovePreview is what a guest's host knows about its move before that has begun.
type MovePreview struct {
	Reboot     string `json:"reboot,omitempty"`      // why the guest would be rebooted instead of migrated
	OwnImages  bool   `json:"own_images,omitempty"`  // this host would copy the user's images to get a replica
	FromDevice bool   `json:"from_device,omitempty"` // one of those is a block device, which it would receive again
}
