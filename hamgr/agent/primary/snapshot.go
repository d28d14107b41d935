package primary

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
)

// A guest that hamgr freezes must be thawed whatever fails. Its replica is frozen, too, so the cluster knows of the freeze before it
// begins, and until a checkpoint of the thawed guest is committed. Whichever job has the guest meanwhile thaws it.

const (
	// thawEvery is the time between two looks whether the cluster takes the guest for frozen.
	thawEvery = 250 * time.Millisecond
	// thawTries fail before people are told.
	thawTries = 10
	// snapshotTimeout bounds the time for which a frozen guest waits for its backup.
	snapshotTimeout = 5 * time.Second
)

// freezer is what a job knows of its guest's freeze.
type freezer struct {
	sync.Mutex        // held during a snapshot, and while the cluster is told of the thaw
	thawed     bool   // by this job
	epochs     uint64 // that were committed then
}

// Snapshot has the backup begin a snapshot of the guest's disks. Any goroutine may call it.
func (j *Job) Snapshot(ctx context.Context, q client.SnapshotRequest) (s client.Snapshot, err error) {
	j.freezer.Lock()
	defer j.freezer.Unlock()
	o, queue := j.Order(), j.disks.serving.Load()
	if o == nil || o.Phase != core.Protected || queue == nil {
		return s, fmt.Errorf("%s has no complete replica of its disks now", j.domain)
	}
	info, err := j.node.Libvirt.Inspect(ctx, j.domain)
	if err != nil {
		return s, err
	}
	began := time.Now()
	thaw, notFrozen := j.freeze(ctx, *o, q)
	defer func() {
		if thaw(); notFrozen == nil {
			s.Consistency, s.FrozenMS = client.Frozen, float64(time.Since(began).Milliseconds())
		}
	}()
	if notFrozen != nil && q.Freeze == client.FreezeOn {
		return s, fmt.Errorf("%s could not be frozen: %w", j.domain, notFrozen)
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	if notFrozen == nil {
		if err := queue.flush(ctx); err != nil {
			return s, fmt.Errorf("the backup of %s has not committed its frozen disks: %w", j.domain, err)
		}
	}
	firmware, err := domain.ReadFirmware(info.Domain)
	if err != nil {
		return s, err
	}
	s, err = j.node.Host(j.node.Cluster.State().Nodes[o.Backup]).SnapshotReplica(ctx, j.domain, o.Generation)
	if s.Firmware = (*client.Firmware)(firmware); notFrozen != nil {
		s.NotFrozen = notFrozen.Error()
	}
	return s, err
}

// freeze returns what undoes it, also with an error. A guest that somebody else has frozen stays so.
func (j *Job) freeze(ctx context.Context, o core.Protection, q client.SnapshotRequest) (thaw func(), err error) {
	host, nothing := j.node.Libvirt, func() {}
	if q.Freeze == client.FreezeOff {
		return nothing, errors.New("that was not wanted")
	}
	if now, _ := j.runsHere(); now.Frozen && !j.freezer.thawed {
		return nothing, errors.New("it is being thawed after an earlier backup")
	}
	if frozen, err := host.Frozen(ctx, j.domain); errors.Is(err, domain.ErrNoAgent) {
		return nothing, domain.ErrNoAgent
	} else if frozen || err != nil {
		return nothing, err
	}
	j.freezer.thawed = false
	if err := j.node.Propose(ctx, core.Command{Kind: core.Freezing, Domain: o.Domain, Generation: o.Generation}); err != nil {
		return nothing, err
	}
	n, err := host.Freeze(ctx, j.domain)
	if err == nil && n == 0 {
		err = errors.New("its agent has found no file system to freeze")
	}
	return func() { _ = j.thaw(context.WithoutCancel(ctx)) }, err // thawLeftovers tries again
}

func (j *Job) thaw(ctx context.Context) error {
	if j.freezer.thawed {
		return nil
	}
	err := j.node.Libvirt.Thaw(ctx, j.domain)
	j.freezer.thawed, j.freezer.epochs = err == nil, j.stats.epochs()
	return err
}

// thawLeftovers ends the freeze that the cluster knows of.
func (j *Job) thawLeftovers(ctx context.Context) {
	for failures := 0; node.Sleep(ctx, thawEvery) == nil; {
		if o, runs := j.runsHere(); !runs || !o.Frozen || !j.freezer.TryLock() {
			continue
		}
		o, _ := j.runsHere()
		c := core.Command{Kind: core.Thawed, Domain: o.Domain, Generation: o.Generation}
		err := j.thaw(ctx)
		if failures++; err == nil {
			failures = 0
		}
		// The epoch under way at the thaw may have ended before it, and is counted when the next one begins.
		committed := j.stats.epochs() > j.freezer.epochs+2 || o.Phase == core.Solo || o.Mode == core.ModeRestart
		switch {
		case failures == thawTries:
			c.Kind, c.Cause = core.Trouble, "its file systems may still be frozen after a backup: "+cmp.Or(err, ctx.Err()).Error()
			_ = j.node.Propose(ctx, c)
		case err == nil && committed:
			_ = j.node.Propose(ctx, c) // it is tried again
		}
		j.freezer.Unlock()
	}
}
