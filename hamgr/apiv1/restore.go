package apiv1

import (
	"encoding/json"

	"github.com/hamgr/hamgr/hamgr/core"
)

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
