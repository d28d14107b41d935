package protocol

import (
	"errors"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
)

const (
	// ConfirmedFor is how long an acknowledgement alone proves that the backup host has not taken over. It is a little
	// shorter than the silence after which a host can be declared dead.
	ConfirmedFor = lease.LeastSilence - 20*time.Millisecond
	// CloseDelay is how much later than its last data the end of a connection may arrive. A restore takes longer.
	CloseDelay = 10 * time.Millisecond
)

// The reasons why a late acknowledgement releases no output.
var (
	ErrUnconfirmed  = errors.New("the managers have not confirmed who owns the guest")
	ErrDisconnected = errors.New("that host has disconnected since")
)

// Evidence is what a primary can find out about a takeover, besides the acknowledgements of its backup host.
type Evidence interface {
	Now() time.Time
	// Sleep fails if the session ends.
	Sleep(d time.Duration) error
	// Disconnected reports whether the backup host has closed the connection, as it does when it takes over.
	Disconnected() bool
	// ConfirmOwner waits a limited time for the managers to confirm that this host still owns the guest.
	ConfirmOwner() bool
}

// Ownership decides until when a primary may release the output of a committed epoch, so that it does not mix with that
// of a restored guest (invariant I2). The kernel enforces the deadline, because the process may be stopped at any time.
//
// Every deadline is counted from a moment at which the guest is known to have belonged to this host. That is the start
// of a request that the backup host or the managers have answered; the arrival of an answer proves nothing. Output may
// leave for ConfirmedFor after a request to the backup host. Beyond that, it leaves only while the connection is open,
// and never later than the managers' patience allows.
type Ownership struct {
	acknowledged time.Time // the start of the last request that the backup host has answered
	confirmed    time.Time // the same for the managers
	distant      bool      // even a request without data was answered late, and so was each one since
}

// Acknowledged records the backup host's answer to a request that began at the given time.
func (o *Ownership) Acknowledged(asked, now time.Time) {
	o.acknowledged = asked
	o.distant = o.distant && !o.IsRecent(now)
}

// Age returns how old the last acknowledgement is.
func (o *Ownership) Age(now time.Time) time.Duration { return now.Sub(o.acknowledged) }

// IsRecent reports whether the last acknowledgement alone still leaves time to release output.
func (o *Ownership) IsRecent(now time.Time) bool { return o.Age(now) < ConfirmedFor-CloseDelay }

// CheckpointDeadline returns the deadline for a guest that would be restored from a checkpoint. patience is the longest
// silence that the managers tolerate. expired means that the previous deadline passed before all output was sent.
func (o *Ownership) CheckpointDeadline(e Evidence, patience time.Duration, expired bool) (time.Time, error) {
	if !expired && o.IsRecent(e.Now()) {
		return o.acknowledged.Add(ConfirmedFor), nil
	}
	return o.lateDeadline(e, patience)
}

// RestartDeadline is CheckpointDeadline for a guest that would be booted, which takes longer than a lease lasts. ask
// makes the backup host acknowledge the epoch again, which is the quickest proof unless that host is distant. The
// result may have passed already, and the caller then tries again.
//
// A late deadline is a lease after the newest proof. That assumes that heartbeat.timeout, on which the lease's length
// depends, is shorter than a boot. Otherwise, a daemon that stalls could release committed output of a replaced guest.
func (o *Ownership) RestartDeadline(e Evidence, patience time.Duration, expired bool, ask func() error) (time.Time, error) {
	limit := lease.Length(patience)
	if now := e.Now(); expired || !o.IsRecent(now) && (!o.distant || o.Age(now)+2*CloseDelay > limit) {
		if err := ask(); err != nil {
			return time.Time{}, err
		}
		o.distant = !o.IsRecent(e.Now())
	}
	if o.IsRecent(e.Now()) {
		return o.acknowledged.Add(ConfirmedFor), nil
	}

	until, err := o.lateDeadline(e, limit)
	if errors.Is(err, ErrUnconfirmed) { // The next answer of the backup host may be in time.
		return o.acknowledged, nil
	}
	return until, err
}

// lateDeadline returns a deadline that is at most limit after the newest proof.
func (o *Ownership) lateDeadline(e Evidence, limit time.Duration) (time.Time, error) {
	proof := o.acknowledged
	if o.confirmed.After(proof) {
		proof = o.confirmed
	}
	if asked := e.Now(); asked.Sub(proof)+2*CloseDelay > limit {
		if !e.ConfirmOwner() {
			return time.Time{}, ErrUnconfirmed
		}
		o.confirmed, proof = asked, asked
	}
	if err := e.Sleep(CloseDelay); err != nil {
		return time.Time{}, err
	}

	now := e.Now()
	if e.Disconnected() {
		return time.Time{}, ErrDisconnected
	}
	return now.Add(min(CloseDelay, limit-now.Sub(proof))), nil
}
