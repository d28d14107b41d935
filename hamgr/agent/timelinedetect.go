package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// detect records guests that somebody has started with virsh while the cluster was out of reach. They are in the same
// situation as those that hamgr release has recorded.
func (t *timelines) detect(ctx context.Context, s core.State) error {
	if !t.scanned {
		if err := t.node.Releases.Load(); err != nil {
			return err
		}
		uuids, err := t.runningWithoutHamgr(ctx, s)
		if err != nil {
			return err
		}
		t.scanned, t.atStart = true, uuids
	}

	if s.Index > 0 {
		err := t.record(slices.DeleteFunc(t.atStart, func(uuid string) bool {
			p, _ := protectionOf(s, uuid)
			return p.Primary == t.node.Name // the agent adopts it
		}))
		t.atStart = nil
		t.node.Releases.MarkComplete()
		if err != nil {
			return err
		}
	}

	if s.Index > 0 && t.node.Leased(s) {
		t.leasedAt = time.Now()
	}
	if time.Since(t.leasedAt) < withoutClusterAfter {
		return nil
	}
	uuids, err := t.runningWithoutHamgr(ctx, s)
	return errors.Join(err, t.record(uuids))
}

func (t *timelines) record(uuids []string) (err error) {
	for _, uuid := range uuids {
		if !slices.Contains(t.node.Releases.UUIDs(), uuid) {
			t.node.Log.Warn("a protected guest runs on this host outside the cluster's control", "uuid", uuid)
			err = errors.Join(err, t.node.Releases.Add(uuid))
		}
	}
	return err
}

// runningWithoutHamgr returns the UUIDs of this host's replicated guests whose output hamgr neither buffers nor blocks.
func (t *timelines) runningWithoutHamgr(ctx context.Context, s core.State) (uuids []string, err error) {
	changes, err := node.ReadChanges(t.node.DataDir)
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	cutOff, err := virt.IsolatedGuests()
	if err != nil {
		return nil, fmt.Errorf("list the isolated guests: %w", err)
	}

	for name, change := range changes {
		openByDesign := s.Index > 0 && s.Protections[name].Phase != core.Protected
		if !change.Copied || cutOff[change.UUID] || openByDesign {
			continue
		}
		open, err := t.runsUnbuffered(ctx, name, change.UUID)
		if err != nil && !errors.Is(err, virt.ErrNoDomain) {
			return nil, err
		}
		if open && !t.mayHaveOpened(s, name) {
			uuids = append(uuids, change.UUID)
		}
	}
	return uuids, nil
}

// mayHaveOpened reports whether hamgr may itself have removed a guest's buffer since the state s. The agent acts only
// on a state that this host has, so call it after looking at the taps. A guest that another host owns by now still
// counts as released, because the next pass would have a lease and not look again.
func (t *timelines) mayHaveOpened(s core.State, name string) bool {
	now := t.node.Cluster.State()
	p, protected := now.Protections[name]
	if !protected {
		return now.Ended[name].Primary == t.node.Name
	}
	return p.Primary == t.node.Name && (p.Phase != core.Protected || p.Generation != s.Protections[name].Generation)
}

func (t *timelines) runsUnbuffered(ctx context.Context, name, uuid string) (bool, error) {
	guest, runs, err := t.libvirt.Stray(ctx, name)
	if err != nil || !runs || guest.UUID != uuid {
		return false, err
	}
	info, err := t.libvirt.Inspect(ctx, name)
	if err != nil || len(info.NICs) == 0 { // without a network interface it has no buffer in any case
		return false, err
	}
	taps := node.Taps(info.NICs)
	buffered, err := bufferqdisc.Left(taps)
	if err != nil {
		return false, fmt.Errorf("inspect the network of %s: %w", name, err)
	}
	if buffered {
		return false, nil
	}
	// A guest that has just ended, for example after a move, has taken its taps and their buffers with it.
	devices, err := rtnl.LinkList()
	if err != nil {
		return false, fmt.Errorf("list the network devices: %w", err)
	}
	return slices.ContainsFunc(devices, func(d netlink.Link) bool { return slices.Contains(taps, d.Attrs().Name) }), nil
}
