package apiv1

import "github.com/hamgr/hamgr/hamgr/core"

// Work is a drain, a move or a balance whose effects the leader is to predict. Exactly one of Drain, Move and Balance
// must be set.
type Work struct {
	Drain        string `json:"drain,omitempty"` // the host to drain
	UntilRestart bool   `json:"until_restart,omitempty"`
	KeepStopped  bool   `json:"keep_stopped,omitempty"`

	Move string `json:"move,omitempty"` // the guest to move
	To   string `json:"to,omitempty"`   // its destination, by default its backup host

	Balance bool     `json:"balance,omitempty"`
	Guests  []string `json:"guests,omitempty"` // the guests to return to their preferred hosts, by default all

	NoSeed bool `json:"no_seed,omitempty"`

	// Allowed is harm that the operator accepts in advance, so that a guest of a drain does not wait to avoid it.
	Allowed core.Consent `json:"allowed,omitzero"`
}
