package steer

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// Attach has the programs at all taps of a guest, or changes nothing. Where there are some, it replaces them without a moment in which there are
// none. Their tables stay, unless they are those of another group. After an error there may be old and new programs, which use the same tables.
//
// Call it again when a tap has joined another bridge. A tap gets a qdisc with its first program, for which the kernel may drop what passes in that
// moment.
func Attach(g Guest, s Split) error {
	h, err := rtnl.Open()
	if err != nil {
		return err
	}
	defer h.Close()
	return attach(h, g, s, flowsMost)
}

func attach(h *rtnl.Handle, g Guest, s Split, flows uint32) (err error) {
	if err := errors.Join(g.check(), s.check()); err != nil {
		return err
	}
	var taps []*hook.Tap
	var bridges []int
	for _, n := range g.NICs {
		t, err := hook.Lookup(h, n.Tap)
		if err != nil {
			return err
		}
		b, err := bridgeOf(h, t)
		if err != nil {
			return err
		}
		taps, bridges = append(taps, t), append(bridges, b)
	}
	m, err := tablesFor(g, taps, flows)
	if err != nil {
		return err
	}
	defer m.close()
	var pairs []pair
	defer func() {
		for _, p := range pairs {
			p.Close()
		}
	}()
	for i, t := range taps {
		p, err := load(attachment{Guest: g, NIC: g.NICs[i], maps: m, tap: t.Index, bridge: bridges[i]})
		if err != nil {
			return err
		}
		pairs = append(pairs, p)
	}
	if err := m.set(g.Member, g.group(), s); err != nil {
		return err
	}

	var added []*hook.Tap
	defer func() {
		if err != nil {
			for _, t := range added {
				err = errors.Join(err, t.Detach(hook.Steer))
			}
		}
	}()
	for i, t := range taps {
		_, there, err := t.Steering()
		if err != nil {
			return err
		}
		if !there {
			added = append(added, t)
		}
		if err := t.AttachSteer(pairs[i].ToGuest, pairs[i].FromGuest); err != nil {
			return err
		}
	}
	return nil
}

// tablesFor returns the tables that the programs at the taps use, or new ones if there are none of this group.
func tablesFor(g Guest, taps []*hook.Tap, flows uint32) (*maps, error) {
	m, err := find(taps)
	if errors.Is(err, ErrNone) {
		return newMaps(flows)
	}
	if err != nil {
		return nil, err
	}
	is, err := m.read()
	if err == nil && is.Group == g.group() {
		return m, nil
	}
	if err := errors.Join(err, m.close()); err != nil {
		return nil, err
	}
	return newMaps(flows)
}

// bridgeOf returns the bridge by which frames leave for other members.
func bridgeOf(h *rtnl.Handle, t *hook.Tap) (ifindex int, err error) {
	l, err := h.LinkByIndex(t.Index)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", t.Name, err)
	}
	if l.Attrs().MasterIndex == 0 {
		return 0, fmt.Errorf("%s is not attached to a bridge, so packets cannot be forwarded to other members", t.Name)
	}
	if l, err = h.LinkByIndex(l.Attrs().MasterIndex); err != nil {
		return 0, fmt.Errorf("bridge of %s: %w", t.Name, err)
	}
	return l.Attrs().Index, fits(l, t.Name)
}

// fits refuses a tap's master where frames might not leave for other members.
func fits(master netlink.Link, tap string) error {
	b, ok := master.(*netlink.Bridge)
	if !ok {
		return fmt.Errorf("%s belongs to %s, which is a %s; only Linux bridges are supported", tap, master.Attrs().Name, master.Type())
	}
	if b.VlanFiltering != nil && *b.VlanFiltering {
		return fmt.Errorf("bridge %s filters VLANs, and might drop packets for other members; give each VLAN its own bridge", b.Name)
	}
	return nil
}

// find returns the tables that the programs at the taps use. All have the same.
func find(taps []*hook.Tap) (*maps, error) {
	for _, t := range taps {
		if t == nil {
			continue
		}
		id, there, err := t.Steering()
		if err != nil {
			return nil, err
		}
		if there {
			return mapsOf(id)
		}
	}
	return nil, ErrNone
}

// Detach removes the programs, and with them what they know. A tap that is gone, or has none, is no error.
func Detach(taps []string) error {
	return hook.EachTap(rtnl.Open, taps, func(_ *rtnl.Handle, _ string, t *hook.Tap) error {
		if t == nil {
			return nil
		}
		return t.Detach(hook.Steer)
	})
}
