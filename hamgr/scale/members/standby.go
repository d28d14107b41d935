package members

import (
	"context"
	"errors"
	"slices"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file keeps the flows of a protected member alive across a failover. Its backup host copies the flow tables
// (package steer) to the taps of the standby, and restore.go activates them. Flows are hashed into
// slots, and a packet of an unknown flow goes to its slot's current or previous owner.

// prepareStandby attaches inactive programs to the taps of a member's standby, and imports the member's flows. After a
// failover, the guest then receives all its own flows, and none of the others', from the first packet on.
func (c *reconciler) prepareStandby(ctx context.Context) error {
	if err := c.apply(ctx); err != nil {
		return err
	}
	one := c.self()
	flows, err := c.hostOf(one).Flows(ctx, one.Domain)
	if err != nil {
		return err
	}

	has, err := c.hostOf(one).Addresses(ctx, one.Domain)
	if err != nil {
		return err
	}
	err = withTables(c.info.NICs, func(t *steer.Tables) error {
		err := t.Know(flows, c.number)
		for i, n := range c.info.NICs { // checkReady needs these after a failover
			err = errors.Join(err, t.Say(n.Tap, addressesOfNIC(has, i)))
		}
		return err
	})

	otherDrains := func(other core.ScaleMember) bool { return other.Draining && other.UUID != one.UUID }
	if err == nil && slices.ContainsFunc(c.g.Members, otherDrains) {
		return c.importFlows(ctx) // a draining member has flows in slots that it does not own
	}
	return err
}
