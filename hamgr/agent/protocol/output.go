package protocol

import "github.com/hamgr/hamgr/hamgr/core"

// Network is what stands between a guest and the network on its host: a buffer, which keeps output until its checkpoint is committed,
// and a gate, which is open for as long as this host has a lease. An error never lets more output pass than before.
type Network interface {
	// Buffer installs the buffer, unless there is one. It lets packets pass until Hold.
	Buffer() error
	// Gate installs the gate, unless there is one. RemoveGate removes it.
	Gate() error
	RemoveGate() error
	// Hold starts buffering. Held reports whether output is being buffered.
	Hold() error
	Held() bool
	// EndEpoch is called while the guest is paused: all that it has sent so far belongs to this epoch.
	EndEpoch(e *Epoch) error
	// Release sends the output of a committed epoch. It fails if the backup may have taken over since; the rest stays buffered.
	Release(e *Epoch) error
	// Open flushes the buffer and stops buffering. A gate stays.
	Open() error
	// Clear removes the buffer and the gate, also those of an earlier process.
	Clear()
	// Cut drops all output.
	Cut()
	// Leave gives up the buffer and the gate when this process or the guest's copy ends. Output stays blocked.
	Leave()
}

// Output is the part of a checkpoint that the guest has sent (NFV-REL 002, clause 6.3.3).
//
//	open    nothing delays it: in phase solo, and during the first copy
//	held    it is buffered, and released by commits
//	leased  the gate is open while this host has a lease: mode checkpoint, and a guest that may be
//	        started elsewhere when it is lost
//	cut     nothing passes; only an order of the cluster changes that
type Output struct {
	NoPart // at the end of a session, output stays buffered until the cluster has decided
	Network
	Cluster Cluster
	Bypass  Bypass    // if it is nil, all traffic is buffered
	told    core.Mode // the mode of which the cluster was told last
}

// Ready installs what the mode needs, so that a host without it fails before the first copy.
func (o *Output) Ready(order core.Protection) (err error) {
	o.told = ""
	if Leased(order) {
		err = o.Gate()
	}
	if err != nil || !order.Mode.Holds() {
		return err
	}
	if err := o.Buffer(); err != nil {
		return err
	}
	return o.exempt(order)
}

// Stopped ends the epoch of the buffered output. Buffering begins with the first checkpoint, and begins or ends with a change of mode.
func (o *Output) Stopped(e *Epoch) (err error) {
	hold, open := Boundary(e.Order)
	switch {
	case hold && !o.Held():
		if err = o.Buffer(); err == nil {
			err = o.Hold()
		}
	case open:
		if err = o.Gate(); err == nil && o.Held() {
			err = o.Open()
		}
	}
	if err != nil || !o.Held() {
		return err
	}
	if err := o.exempt(e.Order); err != nil {
		return err
	}
	return o.EndEpoch(e)
}

// Committed releases the epoch, and follows the operator's wish for another mode.
func (o *Output) Committed(e *Epoch) error {
	if o.Held() {
		if err := o.Release(e); err != nil {
			return err
		}
	}
	if !e.Order.Moving {
		o.changeMode(e.Order)
	}
	return nil
}

// changeMode sets up what the wanted mode needs and tells the cluster. The next boundary acts on
// the cluster's answer.
func (o *Output) changeMode(order core.Protection) {
	tell, removeGate := ModeStep(order, o.Held(), o.told)
	if removeGate {
		_ = o.RemoveGate() // if it is still there, the output closes with the lease, and it is tried again
	}
	o.told = order.WantedMode
	if !tell {
		return
	}
	c := core.Command{Kind: core.SetMode, Domain: order.Domain, Generation: order.Generation, Mode: order.WantedMode}
	if order.WantedMode == core.Checkpoint {
		if err := o.Gate(); err != nil {
			c.Kind, c.Mode, c.Cause = core.WantMode, order.Mode, "not possible on "+order.Primary+": "+err.Error()
		}
	}
	o.Cluster.Tell(c)
}

// Remove gives the guest its network back.
func (o *Output) Remove() { o.Clear() }

// Alone opens the output of a guest that runs without a replica. The cluster has raised the
// generation: nothing can be restored that the guest's packets would contradict.
func (o *Output) Alone(order core.Protection) {
	leased := Leased(order)
	if leased && o.Gate() != nil {
		return // it stays as it is: without a gate, it would be open beside another copy
	}
	err := o.Open()
	if leased {
		return
	}
	if err == nil {
		err = o.RemoveGate()
	}
	if err != nil {
		o.Clear()
	}
}
