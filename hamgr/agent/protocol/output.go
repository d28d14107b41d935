package protocol

import "github.com/hamgr/hamgr/hamgr/core"

// Network is what stands between a guest and the network on its host: a buffer, which holds output
// until its checkpoint is committed, and a gate, which is open for as long as this host has a lease.
// After an error the output is as buffered as before, or more.
type Network interface {
	// Buffer sets up the buffer, open. It does nothing if there is one.
	Buffer() error
	// Gate sets up the gate. It does nothing if there is one.
	Gate() error
	// RemoveGate leaves the buffer alone in force.
	RemoveGate() error
	// Hold begins to hold. Held says whether the buffer holds.
	Hold() error
	Held() bool
	// EndEpoch is called while the guest is paused: what it has sent belongs to this epoch.
	EndEpoch(e *Epoch) error
	// Release lets the output of an epoch go, if the backup can still be trusted to have committed it
	// as the guest's backup. Else it is an error, and what has not gone is held.
	Release(e *Epoch) error
	// Open lets everything go, now and from now on; behind the gate if there is one.
	Open() error
	// Clear gives the guest its network back, whoever has set up what stands before it.
	Clear()
	// Cut lets nothing pass any more.
	Cut()
	// Leave is for a process that ends, or a copy that is over: what is held or cut stays so.
	Leave()
}

// Output is the part of a checkpoint that the guest has sent (NFV-REL 002, clause 6.3.3).
//
//	open    nothing holds it: in solo, and in the first copy
//	held    the buffer lets go what is committed
//	leased  the gate is open while this host has a lease: mode checkpoint, and a guest that may be
//	        started elsewhere when it is lost
//	cut     nothing passes; only an order of the cluster changes that
type Output struct {
	NoPart // at the end of a session, output stays buffered until the cluster has decided
	Network
	Cluster Cluster
	told    core.Mode // the mode of which the cluster was told last
}

// Ready finds out whether the mode can be had here.
func (o *Output) Ready(order core.Protection) (err error) {
	o.told = ""
	if Leased(order) {
		err = o.Gate()
	}
	if err == nil && order.Mode.Holds() {
		err = o.Buffer()
	}
	return err
}

// Stopped ends the epoch of what is held. The first checkpoint and a change of mode begin or end
// the holding.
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
	if err == nil && o.Held() {
		err = o.EndEpoch(e)
	}
	return err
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
