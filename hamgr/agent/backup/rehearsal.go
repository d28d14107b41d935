package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	domainstandby "github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/probe"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage"
)

const (
	// copyTimeout bounds the start of a rehearsal, which copies the guest's memory.
	copyTimeout = 10 * time.Minute
	// runsFor is how long a guest without a probe has to keep running.
	runsFor    = 2 * time.Second
	probeAgain = 100 * time.Millisecond
)

// rehearsal is a copy of a guest that runs from a snapshot of its replica.
type rehearsal struct {
	*standby
	disks *overlays
	copy  *domainstandby.Rehearsal
}

// Rehearse runs a copy of a guest from this host's replica until it answers its probe, for patience at most. The result is in r. An
// error says that nothing was found out. One rehearsal at a time may run.
func (b *Backups) Rehearse(ctx context.Context, p core.Protection, patience time.Duration, r *apiv1.Rehearsal) error {
	s := b.of(p.Domain)
	if s == nil || s.hello.Generation != p.Generation {
		return fmt.Errorf("%s has no complete replica of %s now", b.node.Name, p.Domain)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { // a failover needs the memory and the processors
		select {
		case <-s.over:
			cancel(storage.ErrReplicaEnded)
		case <-ctx.Done():
		}
	}()
	release, err := b.awaitRehearsalSlot(ctx)
	if err != nil {
		return err
	}
	defer release()
	if err := b.node.CheckMemory(p.Memory); err != nil {
		return fmt.Errorf("not enough free space for a second copy: %w", err)
	}
	x := &rehearsal{standby: s}
	defer x.end()
	failed, err := x.start(ctx, r)
	if began := time.Now(); err == nil && failed == nil {
		failed = x.answers(ctx, p.Probe, patience)
		r.AnsweredMS = float64(time.Since(began).Milliseconds())
	}
	if err = cmp.Or(context.Cause(ctx), err, x.disks.failure()); err == nil && failed != nil {
		r.Failed = failed.Error()
	}
	if r.Probe == "" || r.Failed != "" {
		r.AnsweredMS = 0
	}
	return err
}

// start lets the copy run. failed is what would also go wrong in a failover.
func (x *rehearsal) start(ctx context.Context, r *apiv1.Rehearsal) (failed, err error) {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	hello := x.now()
	if x.disks, err = newOverlays(ctx, x.set.node, hello); err != nil {
		return nil, err
	}
	snapshot := func() error {
		r.Of = time.Now()
		return x.disks.over(x.standby.disks)
	}
	if hello.Boot {
		if err = snapshot(); err == nil {
			err = x.disks.copyBeside()
		}
		if err != nil {
			return nil, err
		}
	}
	switch x.copy, err = domainstandby.Rehearse(ctx, x.set.node.Libvirt, x.disks.spec()); {
	case errors.Is(err, domainstandby.ErrNotIsolated), errors.Is(err, virt.ErrBusy):
		return nil, err
	case err != nil:
		return err, nil
	case hello.Boot:
		return x.copy.Run(ctx), nil
	}
	return x.restore(ctx, snapshot)
}

// restore does what a failover does, with a fork of the replica's memory.
func (x *rehearsal) restore(ctx context.Context, snapshot func() error) (failed, err error) {
	from := x.guest.(*memoryReplica).memory()
	if from == nil {
		return nil, storage.ErrEmpty
	}
	dir := filepath.Join(x.set.node.MemoryDir, rehearsalDir)
	fork, err := storage.NewReplica(dir, from.Identity(), from.Layout(), x.copy.RAMFiles)
	if err != nil {
		return nil, err
	}
	defer func() { _ = fork.Discard() }() // QEMU keeps the main memory
	if err := from.Fork(ctx, fork, snapshot); err != nil {
		return nil, err
	}
	return x.copy.Activate(ctx, func(w io.Writer) error { return colo.WriteRestore(w, restoreImage(fork)) }), nil
}

// answers asks the probe until it succeeds.
func (x *rehearsal) answers(ctx context.Context, q core.Probe, patience time.Duration) error {
	if q.URL == "" {
		return cmp.Or(node.Sleep(ctx, runsFor), x.runs(ctx))
	}
	for end := time.Now().Add(patience); ; {
		err := x.ask(ctx, q)
		if err == nil {
			return nil
		}
		if err := cmp.Or(x.runs(ctx), node.Sleep(ctx, probeAgain)); err != nil {
			return err
		}
		if time.Now().After(end) {
			return fmt.Errorf("it ran, but did not answer %s within %v: %w", q.URL, patience, err)
		}
	}
}

func (x *rehearsal) ask(ctx context.Context, q core.Probe) error {
	ctx, cancel := context.WithTimeout(ctx, q.Timeout)
	defer cancel()
	if q.Agent {
		return x.set.node.Libvirt.PingAgent(ctx, x.copy.Name)
	}
	target, err := probe.Parse(q.URL)
	if err != nil {
		return err
	}
	return target.Through(x.copy.Network.Dial).Try(ctx)
}

func (x *rehearsal) runs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	is, err := x.set.node.Libvirt.RunState(ctx, x.copy.Name)
	if err != nil {
		return fmt.Errorf("the test copy exited; see /var/log/libvirt/qemu/%s.log: %w", x.copy.Name, err)
	} else if is != "running" && is != "suspended" {
		return fmt.Errorf("the test copy stopped in state %s", is)
	}
	return nil
}

func (x *rehearsal) end() {
	if x.copy != nil {
		if err := x.copy.End(); err != nil {
			x.log.Warn("failed to clean up after a rehearsal", "err", err)
		}
	}
	x.disks.close()
}
