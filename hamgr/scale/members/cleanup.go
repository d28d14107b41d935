package members

import (
	"context"
	"errors"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// release removes the programs and switch rules of a guest that is no longer a member here.
func (m *Members) release(ctx context.Context, uuid string, x *member) error {
	m.forgetGroup(ctx, x)
	info, err := m.guests.Inspect(ctx, x.domain)
	if err == nil && info.UUID == uuid {
		err = steer.Detach(node.Taps(info.NICs))
	}
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.byUUID, uuid)
	return nil
}

// sweep runs once, and checks for programs that an earlier daemon left on guests that are now in no group. It removes
// them from a visible guest that receives all flows. It keeps them on any other, because the managers may have lost
// their state, and that guest would then conflict with the active one's addresses.
func (m *Members) sweep(ctx context.Context) {
	names, err := m.guests.Running(ctx)
	if err != nil {
		m.node.Log.Warn("could not check the taps of scale groups for leftovers of an earlier process", "err", err)
		return
	}

	for _, name := range names {
		info, err := m.guests.Inspect(ctx, name)
		if err != nil {
			continue // it has stopped; if it is a member, reconcileAll handles it
		}
		if _, _, member := m.node.Cluster.State().MemberOf(info.UUID); member {
			continue
		}

		alone, err := servesAlone(info.NICs)
		if errors.Is(err, steer.ErrNone) {
			continue
		}
		if err == nil && alone {
			err = steer.Detach(node.Taps(info.NICs))
		}
		if err != nil || !alone {
			m.node.Log.Warn("a guest has the BPF programs of an unknown scale group; shut it down and start it again, "+
				"or recreate the group", "domain", name, "err", err)
		}
	}
}

// servesAlone reports whether the guest with these interfaces is visible and receives all flows.
func servesAlone(nics []virt.NIC) (alone bool, err error) {
	err = withTables(nics, func(t *steer.Tables) error {
		s, err := t.Split()
		alone = !s.Hidden && !s.Asleep
		for i := range s.Owner {
			alone = alone && int(s.Owner[i]) == t.Member() && s.Prev[i] == s.Owner[i]
		}
		return err
	})
	return alone, err
}
