package apiv1

import (
	"fmt"

	"github.com/hamgr/hamgr/internal/shell"
)

// Tuning is what hamgr tune changes in a guest's definition, so that checkpoints stop the guest for a shorter time from its next start on.
type Tuning struct {
	Domain  string    `json:"domain"`
	Node    string    `json:"node"`    // which has the definition
	Running bool      `json:"running"` // so the changes count when it was shut down and started again
	Changes []Change  `json:"changes"`
	Done    bool      `json:"done"`                 // they are made; otherwise they could be
	Left    []string  `json:"left,omitempty"`       // what was not taken back, as somebody has changed it since
	LeftOut []LeftOut `json:"left_out,omitempty"`   // changes that this host's QEMU does not take
	Waits   bool      `json:"next_start,omitempty"` // the running guest still has devices that its definition has otherwise

	PauseMS    float64 `json:"pause_ms,omitempty"` // the median now; 0: it is not protected
	Saves      int     `json:"saves_percent,omitempty"`
	ExpectedMS float64 `json:"expected_ms,omitempty"` // the same with the changes; 0: not known
	Gain       string  `json:"gain,omitempty"`        // in a sentence; empty: there is nothing to gain
	Advice     string  `json:"advice,omitempty"`      // what helps besides, inside the guest
}

// Change is one of a definition's.
type Change struct {
	What string `json:"what" xml:"what"`
	Was  string `json:"was" xml:"was"` // XML; empty: it is added
	Is   string `json:"is" xml:"is"`   // XML; empty: it is taken out
}

// LeftOut is a change that was not made, as QEMU would not start with it.
type LeftOut struct {
	What string `json:"what"`
	Why  string `json:"why"` // as QEMU says it
}

// TuneRequest has a definition changed.
type TuneRequest struct {
	Undo bool `json:"undo,omitempty"` // take back what was changed before
}

// Expect is for who knows the guest's pauses, and which share of them the changes save, in percent. Both are 0 where that is not known.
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
