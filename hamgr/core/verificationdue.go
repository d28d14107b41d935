package core

import "time"

const (
	// firstVerificationAfter is the delay before a new replica is verified. It is also the wait after a mismatch.
	firstVerificationAfter = 24 * time.Hour
	// verifyAgainAfter is the wait after a verification that could not be completed.
	verifyAgainAfter = 6 * time.Hour
)

// VerificationDue reports whether an automatic verification should start now. An interval of 0 means never.
func (p Protection) VerificationDue(interval time.Duration, now time.Time) bool {
	if interval <= 0 || p.Phase != Protected || !p.Disks {
		return false
	}
	last, wait := p.Verified.Time, interval
	switch {
	case p.FromSeed: // A seed inherits any silent damage of the previous replica.
		return true
	case last.IsZero():
		last, wait = p.Since, firstVerificationAfter
	case p.Verified.Incomplete != "":
		wait = verifyAgainAfter
	case p.Mismatch != "":
		wait = firstVerificationAfter
	}
	return now.Sub(last).Abs() >= min(wait, interval) // a time far in the future comes from a wrong clock
}
