package node

import (
	"encoding/json"
	"io"

	"github.com/hamgr/hamgr/hamgr/domain/preflight"
)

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

// ReadMoveMessage decodes a MoveRequest or a MoveAnswer. It reads exactly one line, because the rest goes to QEMU. A
// json.Decoder leaves the newline unread if the message just fills its buffer.
func ReadMoveMessage(conn io.Reader, message any) error {
	var line []byte
	for next := make([]byte, 1); next[0] != '\n'; line = append(line, next[0]) {
		if _, err := io.ReadFull(conn, next); err != nil {
			return err
		}
	}
	return json.Unmarshal(line, message)
}
