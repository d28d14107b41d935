package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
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
		if open {
			uuids = append(uuids, change.UUID)
		}
	}
	return uuids, nil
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
	buffered, err := bufferqdisc.Left(node.Taps(info.NICs))
	if err != nil {
		return false, fmt.Errorf("inspect the network of %s: %w", name, err)
	}
	return !buffered, nil
}
