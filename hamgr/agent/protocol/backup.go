package protocol

import (
	"fmt"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Receiver is the backup host's end of one session.
type Receiver interface {
	// CatchUp returns the cluster's state once it is as new as the one that the primary has acted on.
	CatchUp() (core.State, error)
	// Prepare starts the standby, paused. What this host had of the guest before has ended then.
	Prepare() error
	// Receive returns when a whole checkpoint has arrived. Nothing of it is in the replica yet.
	Receive() (epoch uint64, err error)
	// Commit applies the checkpoint to the replica, whole or not at all (invariant I4).
	Commit(epoch uint64) error
	// Acknowledge tells the primary.
	Acknowledge(epoch uint64) error
}

// Restorer runs a guest from its replica.
type Restorer interface {
	// Restore lets the guest run from the last commit, and says from which. Nothing is committed after
	// that. After an error the guest does not run.
	Restore(o core.Protection) (from string, err error)
	// End ends the standby and frees the replica. After an error the standby may still be there.
	End() error
}

// Receive is a backup's part in one session, from the primary's first message to the session's end.
// refused is why the backup takes no part in it.
func Receive(node string, r Replica, s Receiver) (refused Refusal, err error) {
	known, err := s.CatchUp()
	if err != nil {
		return Admitted, err
	}
	if refused := Admit(node, known, r); refused != Admitted {
		return refused, nil
	}
	if err := s.Prepare(); err != nil {
		return Admitted, err
	}
	for {
		epoch, err := s.Receive()
		if err == nil {
			err = s.Commit(epoch)
		}
		if err == nil {
			err = s.Acknowledge(epoch)
		}
		if err != nil {
			return Admitted, err
		}
	}
}

// Restore restores the guest on the backup that is its primary now, and returns what the cluster
// has to hear of it.
func Restore(o core.Protection, s Restorer) core.Command {
	from, err := s.Restore(o)
	if err != nil {
		return NotRestored(o, err.Error(), s.End() == nil)
	}
	if o.Shared != "" && o.CopyShared {
		from += fmt.Sprintf("; it now writes to copies of its shared disks, and the originals are out of date: %s", o.Shared)
	}
	return core.Command{Kind: core.Restored, Domain: o.Domain, Generation: o.Generation, Cause: from}
}
