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
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest in mode restart that is to move comes here with its memory while it runs on its primary. Its QEMU here waits until the cluster has decided.
// Until then the guest is the primary's, and the replica of its disks is what counts: QEMU does not touch that. What has arrived whole is the guest
// as of the last commit: the primary sends its end only when all writes are committed here, and nothing is mirrored after that.

// arrival is the copy that comes.
type arrival struct {
	mu     sync.Mutex // held while QEMU is started or ended
	domain *domainstandby.Standby
	over   bool // none is started any more
}

// ServeMoves takes guests that move here until the listener closes.
func (b *Backups) ServeMoves(ctx context.Context, ln net.Listener) { each(ctx, ln, b.serveMove) }

func (b *Backups) serveMove(ctx context.Context, conn net.Conn) {
	conn.SetDeadline(time.Now().Add(helloTimeout))
	var asked node.MoveRequest
	if err := json.NewDecoder(conn).Decode(&asked); err != nil {
		b.node.Log.Warn("rejected an incoming live migration", "node", transport.PeerOf(conn), "reason", err)
		return
	}
	g, err := b.moving(asked, transport.PeerOf(conn))
	var d *domainstandby.Standby
	if err == nil {
		d, err = g.expect(ctx, asked.RunsOn)
	}
	answer := node.MoveAnswer{Boots: errors.Is(err, domainstandby.ErrBootsOnly)}
	if err != nil {
		b.node.Log.Warn("cannot receive the guest by live migration", "domain", asked.Domain, "err", err)
		answer.Refused = err.Error()
	}
	conn.SetDeadline(time.Time{})
	if json.NewEncoder(conn).Encode(answer) != nil || err != nil {
		g.forgetMove(d)
		return
	}
	node.Relay(conn.(transport.Conn), d.Incoming())
	arrived, err := d.Arrived(ctx)
	b.node.Log.Info("the incoming migration has ended", "domain", asked.Domain, "whole", arrived, "err", err)
	if !arrived {
		g.forgetMove(d)
	}
}

// moving is the replica of the guest that a primary wants to send.
func (b *Backups) moving(asked node.MoveRequest, primary string) (*diskReplica, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.all[asked.Domain]; s != nil && s.hello.Generation == asked.Generation && s.hello.Primary == primary {
		if g, ok := s.guest.(*diskReplica); ok {
			return g, nil
		}
	}
	return nil, fmt.Errorf("%s has no copy of the disks of %s, generation %d", b.node.Name, asked.Domain, asked.Generation)
}

// expect starts the QEMU that waits. It is given up when the replica is to be used, or not any more.
func (b *diskReplica) expect(ctx context.Context, on preflight.RunsOn) (*domainstandby.Standby, error) {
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
	if m.domain != nil { // of an earlier attempt: the guest has one primary, which makes one at a time
		if err := m.domain.Discard(); err != nil {
			return nil, err
		}
		m.domain = nil
	}
	if err := b.set.node.CheckGuestMemory(ctx, apiv1.Needs{XML: b.now().DomainXML}, b.hello.MemoryBytes); err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, standbyTimeout)
	defer stop()
	d, err := domainstandby.PrepareMove(ctx, b.set.node.Libvirt, specOf(b.now(), b.disks), on)
	if err == nil {
		b.trackWrites(ctx)
	}
	m.domain = d
	return d, err
}

// awaitMerged: a guest that stands still must not wait for its disks.
func (b *diskReplica) awaitMerged(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, node.MergeMost, errors.New("the backup host is still merging a resync; move the guest later"))
	defer cancel()
	for {
		if done, err := b.disks.Merged(); done || err != nil {
			return err
		}
		if wait.Sleep(ctx, node.Pause) != nil {
			return context.Cause(ctx)
		}
	}
}

// forgetMove ends the QEMU of a guest that has not come, unless the guest was taken over meanwhile.
func (b *diskReplica) forgetMove(d *domainstandby.Standby) {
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

// arrived is the copy to go on with; nil: none has arrived, and nothing is left of one. No other one comes.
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

// goOn lets a guest run that has arrived.
func (b *diskReplica) goOn(ctx context.Context, o core.Protection, d *domainstandby.Standby) (err error) {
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
