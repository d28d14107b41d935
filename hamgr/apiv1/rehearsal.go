package apiv1

import (
	"fmt"
	"time"
)

// RehearsalRequest starts a rehearsal, or asks for its progress.
type RehearsalRequest struct {
	// ID and Node are those of the first response. Without them, a new rehearsal starts.
	ID   string `json:"id,omitempty"`
	Node string `json:"node,omitempty"`
	// TimeoutS is how many seconds the guest may take to pass its probe. The default is 30, or 300 if it is booted.
	TimeoutS int `json:"timeout_s,omitempty"`
}

// Rehearsal is a test start of a guest from its replica, in an isolated network.
type Rehearsal struct {
	ID     string    `json:"id"`
	Domain string    `json:"domain"`
	Node   string    `json:"node"`
	Boots  bool      `json:"boots,omitempty"` // the replica has no memory, so the guest is booted
	Probe  string    `json:"probe,omitempty"`
	Of     time.Time `json:"replica_of,omitzero"` // the time of the replica's state

	Done       bool    `json:"done"`
	Failed     string  `json:"failed,omitempty"`      // why the guest would not work after a failover
	AnsweredMS float64 `json:"answered_ms,omitempty"` // the time from its start until it passed its probe
}

// String returns the result as one line.
func (r Rehearsal) String() string {
	verb := "resumed"
	if r.Boots {
		verb = "booted"
	}
	did := fmt.Sprintf("%s %s from its replica of %s on %s", r.Domain, verb, r.Of.Format(time.RFC3339), r.Node)
	switch {
	case r.Failed != "":
		return fmt.Sprintf("%s failed its rehearsal on %s: %s", r.Domain, r.Node, r.Failed)
	case r.Probe == "":
		return did + "; it has no health probe, so only QEMU was checked"
	}
	return fmt.Sprintf("%s and passed its probe after %.1f s", did, r.AnsweredMS/1000)
}
