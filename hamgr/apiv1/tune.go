package apiv1

import (
	"fmt"

	"github.com/hamgr/hamgr/internal/shell"
)

// Tuning lists the changes that hamgr tune makes to a guest's definition. They shorten the guest's checkpoint pauses
// from its next start.
type Tuning struct {
	Domain  string    `json:"domain"`
	Node    string    `json:"node"`    // the host that has the definition
	Running bool      `json:"running"` // if so, the changes need a full shutdown and start
	Changes []Change  `json:"changes"`
	Done    bool      `json:"done"`                 // the changes were applied, not only proposed
	Left    []string  `json:"left,omitempty"`       // changes not reverted, because they were edited since
	LeftOut []LeftOut `json:"left_out,omitempty"`   // changes that this host's QEMU rejects
	Waits   bool      `json:"next_start,omitempty"` // the running guest still has the old devices

	PauseMS    float64 `json:"pause_ms,omitempty"`      // the current median pause; 0 if the guest is not protected
	Saves      int     `json:"saves_percent,omitempty"` // the share of the pause that the changes save
	ExpectedMS float64 `json:"expected_ms,omitempty"`   // the median pause after the changes; 0 if unknown
	Gain       string  `json:"gain,omitempty"`          // the benefit as a sentence; empty if there is none
	Advice     string  `json:"advice,omitempty"`        // what else can be done inside the guest

	// SharedCPU is a CPU model that all hosts support. It is set if the guest's CPU depends on its host.
	SharedCPU string `json:"shared_cpu,omitempty"`
}

// Change is one change to a guest's definition.
type Change struct {
	What string `json:"what" xml:"what"`
	Was  string `json:"was" xml:"was"` // the old XML; empty if the element is added
	Is   string `json:"is" xml:"is"`   // the new XML; empty if the element is removed
}

// LeftOut is a change that was skipped, because QEMU would not start with it.
type LeftOut struct {
	What string `json:"what"`
	Why  string `json:"why"` // QEMU's error message
}

// TuneRequest applies the tuning to a guest's definition.
type TuneRequest struct {
	Undo bool `json:"undo,omitempty"` // revert the earlier changes instead
	CPU  bool `json:"cpu,omitempty"`  // change only the CPU, to a model that all hosts support
}

// Expect fills in the expected benefit, from the current median pause in milliseconds and the percentage that the
// changes save. Either is 0 if it is unknown.
func (t *Tuning) Expect(pause float64, percent int) {
	t.PauseMS, t.Saves = pause, percent
	by := ""
	switch {
	case percent > 0 && pause > 0:
		t.ExpectedMS = pause * float64(100-percent) / 100
		by = fmt.Sprintf(" from %.1f to about %.0f ms", pause, t.ExpectedMS)
	case percent > 0:
		by = fmt.Sprintf(" by about %d%%", percent)
	}
	if !t.Done {
		t.Gain = "hamgr tune " + shell.Arg(t.Domain) + " would shorten its pauses" + by
	}
}
