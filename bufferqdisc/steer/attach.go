package steer

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// This file attaches the steering programs to the taps of a member, which is one guest of a group. The guest's "tables"
// are the BPF maps that the programs of all its taps share.

// Attach attaches the programs to all taps of a guest. Existing programs are replaced atomically, and their tables are
// kept unless they belong to another group. After an error, taps that had no programs have none again, and the others
// may have old or new programs, which share their tables.
//
// Call Attach again when a tap has moved to another bridge. A tap's first program also adds a qdisc, and the kernel may
// drop the packets that pass at that moment.
func Attach(g Guest, s Split) error {
	h, err := rtnl.Open()
	if err != nil {
		return err
	}
	defer h.Close()
	return attach(h, g, s, maxFlows)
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
	m, err := mapsFor(g, taps, flows)
	if err != nil {
		return err
	}
	defer m.close()
	var pairs []programs
	for i, t := range taps {
		p, err := load(attachment{Guest: g, NIC: g.NICs[i], maps: m, tap: t.Index, bridge: bridges[i]})
		if err != nil {
			return err
		}
		defer p.Close()
		pairs = append(pairs, p)
	}
	if err := m.set(g.Member, g.groupID(), s); err != nil {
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

// mapsFor returns the maps of the programs at the taps, or new maps if there are none for this group.
func mapsFor(g Guest, taps []*hook.Tap, flows uint32) (*bpfMaps, error) {
	m, err := findMaps(taps)
	if errors.Is(err, ErrNone) {
		return newMaps(flows)
	}
	if err != nil {
		return nil, err
	}
	is, err := m.read()
	if err == nil && is.Group == g.groupID() {
		return m, nil
	}
	if err := errors.Join(err, m.close()); err != nil {
		return nil, err
	}
	return newMaps(flows)
}

// bridgeOf returns the tap's bridge, through which frames are forwarded to other members.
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
	return l.Attrs().Index, checkBridge(l, t.Name)
}

// checkBridge returns an error if a tap's master device might not forward frames to other members.
func checkBridge(master netlink.Link, tap string) error {
	b, ok := master.(*netlink.Bridge)
	if !ok {
		return fmt.Errorf("%s belongs to %s, which is a %s; only Linux bridges are supported",
			tap, master.Attrs().Name, master.Type())
	}
	if b.VlanFiltering != nil && *b.VlanFiltering {
		return fmt.Errorf("bridge %s filters VLANs, and might drop packets for other members; "+
			"give each VLAN its own bridge", b.Name)
	}
	return nil
}

// findMaps returns the maps that the programs at the taps share, or ErrNone.
func findMaps(taps []*hook.Tap) (*bpfMaps, error) {
	for _, t := range taps {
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

// Detach removes the programs and their tables. It ignores taps that are gone or have no programs.
func Detach(taps []string) error {
	return hook.EachTap(rtnl.Open, taps, func(_ *rtnl.Handle, _ string, t *hook.Tap) error {
		if t == nil {
			return nil
		}
		return t.Detach(hook.Steer)
	})
}
