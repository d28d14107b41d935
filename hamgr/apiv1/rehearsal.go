package apiv1

import (
	"fmt"
	"time"
)

// RehearsalRequest begins a rehearsal, or asks how far one is.
type RehearsalRequest struct {
	ID       string `json:"id,omitempty"`        // of the first answer; empty: begin one
	Node     string `json:"node,omitempty"`      // likewise
	TimeoutS int    `json:"timeout_s,omitempty"` // for the answer to the guest's probe; 0: 30 s, and 5 minutes for a guest that boots
}

// Rehearsal is a test start of a guest from its replica, in an isolated network.
type Rehearsal struct {
	ID     string    `json:"id"`
	Domain string    `json:"domain"`
	Node   string    `json:"node"`
	Boots  bool      `json:"boots,omitempty"` // its replica has no memory
	Probe  string    `json:"probe,omitempty"`
	Of     time.Time `json:"replica_of,omitzero"`

	Done       bool    `json:"done"`
	Failed     string  `json:"failed,omitempty"`      // why the guest would not serve after a failover
	AnsweredMS float64 `json:"answered_ms,omitempty"` // from its start until its probe was answered
}

// String is the result, on one line.
func (r Rehearsal) String() string {
	verb := map[bool]string{true: "booted", false: "resumed"}[r.Boots]
	did := fmt.Sprintf("%s %s from its replica of %s on %s", r.Domain, verb, r.Of.Format(time.RFC3339), r.Node)
	switch {
	case r.Failed != "":
		return fmt.Sprintf("%s failed its rehearsal on %s: %s", r.Domain, r.Node, r.Failed)
	case r.Probe == "":
		return did + "; it has no health probe, so only QEMU was checked"
	}
	return fmt.Sprintf("%s and passed its probe after %.1f s", did, r.AnsweredMS/1000)
}
