package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	domainstandby "github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest in restart mode moves by live migration. The QEMU that receives it stays paused until the cluster has
// transferred the guest. Until then the guest belongs to the primary, and that QEMU does not touch the replica of its
// disks. A complete migration matches the last commit: the primary finishes it only after all writes are committed
// here, and mirrors nothing afterwards.

// arrival is the destination of an incoming live migration.
type arrival struct {
	mu     sync.Mutex             // held while QEMU is started or stopped
	domain *domainstandby.Standby // nil if no migration is in progress
	over   bool                   // no further migration is accepted
}

// ServeMoves accepts incoming live migrations until the listener is closed.
func (b *Backups) ServeMoves(ctx context.Context, ln net.Listener) { each(ctx, ln, b.serveMove) }

func (b *Backups) serveMove(ctx context.Context, conn net.Conn) {
	conn.SetDeadline(time.Now().Add(helloTimeout))
	var request node.MoveRequest
	if err := json.NewDecoder(conn).Decode(&request); err != nil {
		b.node.Log.Warn("rejected an incoming live migration", "node", transport.PeerOf(conn), "reason", err)
		return
	}
	g, err := b.moving(request, transport.PeerOf(conn))
	var d *domainstandby.Standby
	if err == nil {
		d, err = g.prepareMove(ctx, request.RunsOn)
	}
	answer := node.MoveAnswer{Boots: errors.Is(err, domainstandby.ErrBootsOnly)}
	if err != nil {
		b.node.Log.Warn("cannot receive the guest by live migration", "domain", request.Domain, "err", err)
		answer.Refused = err.Error()
	}
	conn.SetDeadline(time.Time{})
	if json.NewEncoder(conn).Encode(answer) != nil || err != nil {
		g.cancelMove(d)
		return
	}
	node.Relay(conn.(transport.Conn), d.Incoming())
	arrived, err := d.Arrived(ctx)
	b.node.Log.Info("the incoming migration has ended", "domain", request.Domain, "whole", arrived, "err", err)
	if !arrived {
		g.cancelMove(d)
	}
}

// moving returns the replica of the guest that a primary wants to migrate.
func (b *Backups) moving(request node.MoveRequest, primary string) (*diskReplica, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.all[request.Domain]; s != nil && s.hello.Generation == request.Generation && s.hello.Primary == primary {
		if g, ok := s.guest.(*diskReplica); ok {
			return g, nil
		}
	}
	return nil, fmt.Errorf("%s has no copy of the disks of %s, generation %d",
		b.node.Name, request.Domain, request.Generation)
}

// prepareMove starts the QEMU that receives the migration. It is cancelled if the replication of the disks ends.
func (b *diskReplica) prepareMove(ctx context.Context, on preflight.RunsOn) (*domainstandby.Standby, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-b.over:
			cancel(errors.New("the primary stopped replicating the guest's disks"))
		case <-ctx.Done():
		}
	}()
	if err := b.awaitMerged(ctx); err != nil {
		return nil, err
	}
	m := &b.moves
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.over {
		return nil, errors.New("the replica of its disks is no longer in use")
	}
	if m.domain != nil { // left by an earlier attempt; the primary makes only one at a time
		if err := m.domain.Discard(); err != nil {
			return nil, err
		}
		m.domain = nil
	}
	if err := b.set.node.CheckGuestMemory(ctx, apiv1.Needs{XML: b.now().DomainXML}, b.hello.MemoryBytes); err != nil {
		return nil, err
	}
	ctx, stop := virt.WhileProgressing(ctx, b.hello.Domain, standbyTimeout)
	defer stop()
	d, err := domainstandby.PrepareMove(ctx, b.set.node.Libvirt, specOf(b.now(), b.disks), on)
	if err == nil {
		b.trackWrites(ctx)
	}
	m.domain = d
	return d, err
}

// awaitMerged waits for the merge of a resync, so that the guest does not have to wait for it while it is paused.
func (b *diskReplica) awaitMerged(ctx context.Context) error {
	tooSlow := errors.New("the backup host is still merging a resync; move the guest later")
	merge, _ := node.DiskTime(b.hello.Disks)
	ctx, cancel := context.WithTimeoutCause(ctx, node.MergeMost+merge, tooSlow)
	defer cancel()
	return wait.Poll(ctx, node.Pause, b.disks.Merged)
}

// cancelMove stops the QEMU of a migration that did not complete, unless the guest has been taken over meanwhile.
func (b *diskReplica) cancelMove(d *domainstandby.Standby) {
	if b == nil || d == nil {
		return
	}
	m := &b.moves
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.domain != d || m.over {
		return
	}
	if err := d.Discard(); err != nil {
		b.log.Warn("the QEMU of a cancelled incoming migration did not stop cleanly", "err", err)
		return
	}
	m.domain = nil
}

// arrived returns the QEMU that has received the whole guest. If there is none, it stops any incomplete migration and
// returns nil. No further migration is accepted afterwards.
func (b *diskReplica) arrived(ctx context.Context) (*domainstandby.Standby, error) {
	m := &b.moves
	m.mu.Lock()
	defer m.mu.Unlock()
	m.over = true
	if m.domain == nil {
		return nil, nil
	}
	if whole, err := m.domain.Arrived(ctx); whole && err == nil {
		return m.domain, nil
	}
	began := time.Now()
	err := m.domain.Discard()
	if err == nil {
		m.domain = nil
	}
	b.log.Info("the incoming migration did not complete", "discarded_in", time.Since(began), "err", err)
	return nil, err
}

// resumeMigrated connects a migrated guest to the network and resumes it.
func (b *diskReplica) resumeMigrated(o core.Protection, d *domainstandby.Standby) (err error) {
	if err := b.promote(true); err != nil {
		return err
	}
	ctx, cancel := b.resumeContext()
	defer cancel()
	b.cards = d.NICs
	taps := node.Taps(d.NICs)
	if protocol.Leased(o) {
		if b.gate, err = bufferqdisc.NewGate(o.Domain, taps, b.set.node.LeaseOf(o.Domain)); err != nil {
			return err
		}
	}
	b.set.owner.Restoring(o, d.NICs, nil)
	if err := input.Clear(taps); err != nil {
		return err
	}
	if err := d.Continue(ctx); err != nil || !o.Suspended {
		return err
	}
	if err := b.set.node.Libvirt.Suspend(ctx, o.Domain); err != nil {
		b.log.Warn("failed to keep the guest suspended; it is running", "err", err)
	}
	return nil
}
