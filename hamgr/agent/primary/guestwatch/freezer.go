package guestwatch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest that hamgr freezes must be thawed whatever fails. Its replica is frozen too, so the cluster records the
// freeze before it begins, and until a checkpoint of the thawed guest is committed. Whichever job has the guest in the
// meantime thaws it.

const (
	// thawCheckInterval is how often a job checks on a guest that the cluster considers frozen.
	thawCheckInterval = 250 * time.Millisecond
	// thawTries is the number of failed thaws after which the failure is reported and the attempts slow down.
	thawTries = 10
	// thawRetry is the time between two attempts after that. Each one runs the guest's thaw hook.
	thawRetry = 5 * time.Second
	// snapshotTimeout limits how long a frozen guest waits for its backup host.
	snapshotTimeout = 5 * time.Second
)

// Freezer freezes a guest's file systems for backups, and makes sure that they are thawed again.
type Freezer struct {
	node   *node.Node
	domain string
	epochs func() uint64 // the number of committed epochs

	mu       sync.Mutex // held during a snapshot, and while the thaw is reported to the cluster
	thawed   bool       // this Freezer has seen the guest thawed since the last freeze
	thawedIn uint64     // the result of epochs at that time
}

// NewFreezer returns the Freezer of a guest. epochs returns the number of its committed epochs.
func NewFreezer(n *node.Node, guest string, epochs func() uint64) *Freezer {
	return &Freezer{node: n, domain: guest, epochs: epochs}
}

// Snapshot asks the backup host to start a snapshot of the guest's disks. flush must wait until the replica has
// all writes so far. Any goroutine may call Snapshot.
func (f *Freezer) Snapshot(
	ctx context.Context, o core.Protection, q apiv1.SnapshotRequest, flush func(context.Context) error,
) (apiv1.Snapshot, error) {
	persistent, err := f.node.Libvirt.PersistentDefinition(ctx, f.domain)
	if err != nil {
		return apiv1.Snapshot{}, err
	}

	s, err := f.Around(ctx, o, q, func(info virt.Info, frozen bool) (s apiv1.Snapshot, err error) {
		ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
		defer cancel()
		if frozen {
			if err := flush(ctx); err != nil {
				return s, fmt.Errorf("the backup host has not committed the frozen disks of %s: %w", f.domain, err)
			}
		}
		firmware, err := image.ReadFirmware(info.Domain)
		if err != nil {
			return s, err
		}
		s, err = f.node.Host(f.node.Cluster.State().Nodes[o.Backup]).SnapshotReplica(ctx, f.domain, o.Generation)
		s.Firmware = (*apiv1.Firmware)(firmware)
		return s, err
	})
	s.PersistentXML = persistent
	return s, err
}

// Around calls take while the guest is frozen, if that is requested and possible, and adds to its result whether it was.
func (f *Freezer) Around(
	ctx context.Context, o core.Protection, q apiv1.SnapshotRequest, take func(guest virt.Info, frozen bool) (apiv1.Snapshot, error),
) (apiv1.Snapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	info, err := f.node.Libvirt.Inspect(ctx, f.domain)
	if err != nil {
		return apiv1.Snapshot{}, err
	}
	attempt := freeze{
		agent: f.node.Libvirt, guest: f.domain, windows: guestxml.IsWindows(info.Domain),
		announce: func() error { return f.announceFreeze(ctx, o) }, thawed: f.noteThawed,
	}
	if now, _ := runsHere(f.node, f.domain); now.Frozen && !f.thawed {
		attempt.impossible = errors.New("it has not been thawed yet after an earlier backup")
	}
	return attempt.around(ctx, q, func(frozen bool) (apiv1.Snapshot, error) { return take(info, frozen) })
}

func (f *Freezer) announceFreeze(ctx context.Context, o core.Protection) error {
	f.thawed = false
	return f.node.Propose(ctx, core.Command{Kind: core.Freezing, Domain: o.Domain, Generation: o.Generation})
}

func (f *Freezer) noteThawed() { f.thawed, f.thawedIn = true, f.epochs() }

// Run thaws the guest whenever the cluster records it as frozen and no snapshot is in progress.
func (f *Freezer) Run(ctx context.Context) {
	changed, stop := f.node.Cluster.Watch()
	defer stop()

	for failures, pause := 0, thawCheckInterval; wait.Sleep(ctx, pause) == nil; {
		if o, runs := runsHere(f.node, f.domain); !runs || !o.Frozen {
			failures, pause = 0, thawCheckInterval
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(thawRetry):
			}
			continue
		}
		if !f.mu.TryLock() {
			continue
		}

		o, _ := runsHere(f.node, f.domain)
		err := f.finishThaw(ctx, o)
		f.mu.Unlock()
		if err == nil {
			failures, pause = 0, thawCheckInterval
			continue
		}

		failures++
		if failures == thawTries {
			pause = thawRetry
			cause := "its file systems may still be frozen after a backup: " + err.Error()
			_ = f.node.Propose(ctx, core.Command{
				Kind: core.Trouble, Domain: o.Domain, Generation: o.Generation, Cause: cause,
			})
		}
	}
}

// finishThaw thaws the guest if necessary, and tells the cluster once the replica is thawed too.
func (f *Freezer) finishThaw(ctx context.Context, o core.Protection) error {
	if !f.thawed {
		if _, thawed, agentErr := thaw(ctx, f.node.Libvirt, f.domain); !thawed {
			return agentErr
		}
		f.noteThawed()
	}
	// The epoch in progress at the thaw may have ended before it, and is counted when the next one begins.
	if f.epochs() > f.thawedIn+2 || o.Phase == core.Solo || o.Mode == core.ModeRestart {
		// If the proposal fails, the next call repeats it.
		_ = f.node.Propose(ctx, core.Command{Kind: core.Thawed, Domain: o.Domain, Generation: o.Generation})
	}
	return nil
}
