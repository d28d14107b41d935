package node

import "github.com/hamgr/hamgr/hamgr/domain/preflight"

// MoveRequest is the primary's first message on a transport.Move connection. It is one line of JSON.
type MoveRequest struct {
	Domain     string `json:"domain"`
	Generation uint64 `json:"generation"`
	preflight.RunsOn
}

// MoveAnswer is the backup host's reply. Unless it is a refusal, the migration stream follows.
type MoveAnswer struct {
	Refused string `json:"refused,omitempty"` // why the guest cannot be live-migrated
	Boots   bool   `json:"boots,omitempty"`   // the guest can be booted on the backup host instead
}
