package protocol

import (
	"errors"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/wire"
)

// Stream carries a guest's checkpoints from its QEMU to the backup. An error ends the session, except one from HandOver: only Leave and
// Close may follow. The end of the generation is such an error.
type Stream interface {
	// Connect has the backup prepare a standby for the guest.
	Connect(o core.Protection) error
	// Copy sends all of the guest's memory while the guest runs.
	Copy() error
	// Run lets the guest run, and returns when the epoch is over.
	Run() error
	// Capture pauses the guest, calls stopped, and takes what the guest has changed in this epoch. Then it resumes the guest,
	// unless that is to move.
	Capture(e *Epoch, stopped func() error) error
	// Commit sends what Capture took, and returns when the backup has acknowledged the whole checkpoint.
	Commit(e *Epoch) error
	// HandOver asks the cluster to make the backup the owner of the paused guest. It takes no longer than a guest may be paused,
	// and does not end with the generation.
	HandOver(c core.Command) error
	// Resume resumes the guest after a HandOver that has failed.
	Resume() error
	// Leave takes the guest's QEMU out of the session, also after Close. The guest keeps running.
	Leave()
	// Hangs reports that Leave has failed, because QEMU does not react.
	Hangs() bool
	// Close closes the connection.
	Close()
}

// The errors with which a Stream says that the guest does not run any more, for errors.Is.
var (
	ErrDied = errors.New("QEMU died")
	ErrHung = errors.New("QEMU hangs")
)

// ErrDiskFailed accompanies ErrHung if the guest's storage has failed a request since the last commit. Only the replica
// may continue then, even if this copy still runs.
var ErrDiskFailed = errors.New("a disk has failed")

// ErrIO accompanies ErrDiskFailed unless the storage is merely full.
var ErrIO = errors.New("I/O error")

var (
	errMoved = errors.New("the guest was handed over to its backup")
	errOver  = errors.New("the protection has ended")
)

// Epoch is the time between two checkpoints. At its end the stream and the parts each add what they know.
type Epoch struct {
	Number uint64          // from 1 in each session
	Order  core.Protection // what the cluster wants, as of the epoch's end. If it is Moving after Capture, the guest stays paused and is handed over

	InputQueued bool           // from Stopping on: an incoming packet may have reached QEMU during the pause
	DiskWrites  uint64         // from Stopped on: how many the guest has made
	Answer      wire.Committed // from Commit on: the backup's acknowledgement; zero if there was nothing to commit
}

// Part is something outside the guest's memory that must agree with the checkpoints: its output, its disks, its incoming packets.
type Part interface {
	// Ready sets up what a session needs, before the first copy.
	Ready(o core.Protection) error
	// Stopping is called before the guest is paused.
	Stopping(e *Epoch)
	// Stopped is called while the guest is paused: all that the part has so far belongs to this epoch.
	Stopped(e *Epoch) error
	// Resumed is called when QEMU was told to resume the guest, or the checkpoint has failed.
	Resumed(e *Epoch)
	// Committed is called when the backup holds the checkpoint of the epoch.
	Committed(e *Epoch) error
	// Over is called at the end of a session. failingOver: the backup is about to take the guest over.
	Over(failingOver bool)
	// Remove removes what this session or an earlier process has left, because the guest is not protected.
	Remove()
}

// NoPart is embedded by a Part that has nothing to do in some of these steps.
type NoPart struct{}

// Stopping does nothing.
func (NoPart) Stopping(*Epoch) {}

// Stopped does nothing.
func (NoPart) Stopped(*Epoch) error { return nil }

// Resumed does nothing.
func (NoPart) Resumed(*Epoch) {}

// Over does nothing.
func (NoPart) Over(bool) {}

// Remove does nothing.
func (NoPart) Remove() {}

// session protects the guest until something fails or the generation is over. Afterwards the guest runs outside of any session, with
// its output still buffered; or it has ended here; or it stays paused until its backup has restored it.
func (p *Primary) session(o core.Protection) error {
	err := p.checkpoints(o)
	now := p.Cluster.Order()
	protected := now != nil && now.Phase == core.Protected
	failingOver := protected && (errors.Is(err, errMoved) || errors.Is(err, ErrDied) || errors.Is(err, ErrHung))
	switch {
	case errors.Is(err, errMoved), errors.Is(err, ErrHung) && protected: // the backup is to have it
		p.leftPaused = true
	case !errors.Is(err, ErrDied):
		p.openIfAlone(o)
		p.Stream.Leave()
	}
	for _, part := range p.Parts {
		part.Over(failingOver)
	}
	return err
}

// openIfAlone opens the output if the managers have already given up the session's replica. The guest then does not
// wait for the cleanup, which needs libvirt.
func (p *Primary) openIfAlone(session core.Protection) {
	if p.AwaitDecision != nil {
		p.AwaitDecision(session.Generation)
	}
	if now := p.Cluster.Order(); now != nil && now.Phase == core.Solo && p.duty(now) == Open {
		p.openAlone(*now)
	}
}

// checkpoints makes the first copy, reports the guest as protected after the first proven commit, and runs epochs until one fails.
func (p *Primary) checkpoints(o core.Protection) error {
	if err := p.Stream.Connect(o); err != nil {
		return err
	}
	for _, part := range p.Parts {
		if err := part.Ready(o); err != nil {
			return err
		}
	}
	if err := p.Stream.Copy(); err != nil {
		return err
	}
	var synced Answer // nil until the guest has been reported as protected
	// Epochs continue while the cluster decides. A refusal ends the session.
	for n := uint64(1); synced == nil || synced.Refused() == nil; n++ {
		e := &Epoch{Number: n}
		if err := p.epoch(e); err != nil {
			return err
		}
		if synced == nil && !e.Answer.Unproven {
			synced = p.Cluster.Tell(core.Command{Kind: core.Synced, Domain: o.Domain, Generation: o.Generation})
		}
	}
	return synced.Refused()
}

// epoch is the life of one epoch: the guest runs, is paused for its checkpoint, and resumes while the backup commits it. Only after
// the commit do the parts release what belongs to the epoch.
func (p *Primary) epoch(e *Epoch) error {
	if err := p.Stream.Run(); err != nil {
		return err
	}
	now := p.Cluster.Order()
	if now == nil {
		return errOver
	}
	e.Order = *now
	for _, part := range p.Parts {
		part.Stopping(e)
	}
	err := p.Stream.Capture(e, func() error {
		for _, part := range p.Parts {
			if err := part.Stopped(e); err != nil {
				return err
			}
		}
		return nil
	})
	for _, part := range p.Parts {
		part.Resumed(e)
	}
	if err == nil {
		err = p.Stream.Commit(e)
	}
	for _, part := range p.Parts {
		if err == nil {
			err = part.Committed(e)
		}
	}
	if err == nil && e.Order.Moving {
		return p.handOver(e)
	}
	return err
}

// handOver makes the backup the owner. The guest is paused, its last checkpoint is committed and its output released, so nothing is
// lost. Without an answer in time the guest resumes here, with buffered output. That is safe whatever the cluster has decided: if the
// backup has taken over, it commits nothing more, and no output leaves.
func (p *Primary) handOver(e *Epoch) error {
	o := e.Order
	err := p.Stream.HandOver(core.Command{
		Kind: core.FailOver, Domain: o.Domain, Generation: o.Generation, Planned: true, Paused: true, CannotEmit: true,
		Cause: "handed over by " + o.Primary,
	})
	if err == nil {
		return errMoved
	}
	if now := p.Cluster.Order(); now == nil || now.Generation != o.Generation {
		return errOver
	}
	p.Cluster.Tell(core.Command{Kind: core.MoveFailed, Domain: o.Domain, Generation: o.Generation, Cause: err.Error()})
	return p.Stream.Resume()
}
