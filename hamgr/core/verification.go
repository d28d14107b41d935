package core

import (
	"fmt"
	"time"
)

// Verification is the result of comparing the disks of a guest's replica with the guest's own.
type Verification struct {
	Time       time.Time `json:"time"`                        // when it ended
	Backup     string    `json:"backup"`                      // the host of the replica
	Bytes      uint64    `json:"bytes"`                       // the amount that was compared
	Mismatched int       `json:"mismatched_blocks,omitempty"` // blocks of 64 KiB that differed
	Repaired   int       `json:"repaired_blocks,omitempty"`   // how many of those were repaired
	Incomplete string    `json:"incomplete,omitempty"`        // why it did not compare and repair everything
}

// Clean reports whether the verification compared everything and found no difference.
func (v Verification) Clean() bool {
	return !v.Time.IsZero() && v.Mismatched == 0 && v.Incomplete == ""
}

// String describes the result in a clause that follows the guest's name.
func (v Verification) String() string {
	text := fmt.Sprintf("the replica on %s matches (%d MiB compared)", v.Backup, v.Bytes>>20)
	switch {
	case v.Mismatched > 0:
		blocks := "blocks"
		if v.Mismatched == 1 {
			blocks = "block"
		}
		text = fmt.Sprintf("the replica on %s differed in %d %s of 64 KiB (%d repaired)",
			v.Backup, v.Mismatched, blocks, v.Repaired)
	case v.Incomplete != "":
		text = fmt.Sprintf("the replica on %s matches in the first %d MiB", v.Backup, v.Bytes>>20)
	}
	if v.Incomplete != "" {
		text += "; the verification is incomplete: " + v.Incomplete
	}
	return text
}

// noteVerification records a result. A mismatch stays on record until a later verification is clean, so an incomplete
// one does not end the alarm.
func noteVerification(_ *State, p *Protection, c Command) (Event, bool, error) {
	if c.Verification == nil {
		return Event{}, false, fmt.Errorf("%w: %s of %q has no result", ErrBadCommand, c.Kind, c.Domain)
	}
	p.Verified = *c.Verification
	p.FromSeed = p.FromSeed && (p.Phase != Protected || p.Verified.Backup != p.Backup)
	if p.Verified.Clean() {
		p.Mismatch = ""
	}
	if c.Kind == ReplicaMismatch {
		p.Mismatch = c.Cause
	}
	return Event{Node: p.Primary, Target: p.Verified.Backup}, true, nil
}

// Report returns the command that records a result for a protection.
func (v Verification) Report(p Protection) Command {
	c := Command{Kind: Verified, Domain: p.Domain, Generation: p.Generation, Verification: &v, Cause: v.String()}
	if v.Mismatched > 0 {
		c.Kind = ReplicaMismatch
	}
	return c
}
