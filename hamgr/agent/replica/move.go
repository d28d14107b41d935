package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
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
	mu     sync.Mutex       // held while QEMU is started or stopped
	domain *standby.Standby // nil if no migration is in progress
	over   bool             // no further migration is accepted
}

func (m *arrival) inProgress() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.domain != nil
}

// ServeMoves accepts incoming live migrations until the listener is closed.
func (h *Host) ServeMoves(ctx context.Context, ln net.Listener) { node.ServeEach(ctx, ln, h.serveMove) }

func (h *Host) serveMove(conn net.Conn) {
	conn.SetDeadline(time.Now().Add(helloTimeout))
	var request node.MoveRequest
	if err := node.ReadMoveMessage(conn, &request); err != nil {
		h.node.Log.Warn("rejected an incoming live migration", "node", transport.PeerOf(conn), "reason", err)
		return
	}

	r, d, err := h.acceptMove(request, transport.PeerOf(conn))
	answer := node.MoveAnswer{Boots: errors.Is(err, standby.ErrBootsOnly)}
	if err != nil {
		h.node.Log.Warn("cannot receive the guest by live migration", "domain", request.Domain, "err", err)
		answer.Refused = err.Error()
	}
	conn.SetDeadline(time.Time{})
	if json.NewEncoder(conn).Encode(answer) != nil || err != nil {
		r.cancelMove(d)
		return
	}
	node.Relay(conn.(transport.Conn), d.Incoming())
	arrived, err := d.Arrived(h.ctx)
	h.node.Log.Info("the incoming migration has ended", "domain", request.Domain, "whole", arrived, "err", err)
	if !arrived {
		r.cancelMove(d)
	}
}

// acceptMove starts the QEMU that receives the guest. The replica is no longer borrowed afterwards, because the
// migration only uses that QEMU, and ends when the release stops it.
func (h *Host) acceptMove(request node.MoveRequest, primary string) (*replica, *standby.Standby, error) {
	r, err := h.borrowForMove(request, primary)
	if err != nil {
		return nil, nil, err
	}
	defer r.users.Done()
	d, err := r.prepareMove(request.RunsOn)
	return r, d, err
}

// borrowForMove borrows the replica of the guest that a primary wants to migrate.
func (h *Host) borrowForMove(request node.MoveRequest, primary string) (*replica, error) {
	r, err := h.borrow(request.Domain, request.Generation)
	if err != nil {
		return nil, err
	}
	if !r.hello.Boot || r.hello.Primary != primary {
		r.users.Done()
		return nil, fmt.Errorf("%s does not expect a live migration of %s from %s",
			h.node.Name, request.Domain, primary)
	}
	return r, nil
}

// prepareMove starts the QEMU that receives the migration. It is cancelled if the replication of the disks ends.
func (r *replica) prepareMove(on preflight.RunsOn) (*standby.Standby, error) {
	// The merge of a resync must be over, so that the guest does not have to wait for it while it is paused.
	tooSlow := errors.New("the backup host is still merging a resync; move the guest later")
	merge, _ := node.DiskTime(r.hello.Disks)
	merging, cancel := context.WithTimeoutCause(r.stream, node.MergeMost+merge, tooSlow)
	defer cancel()
	if err := wait.Poll(merging, node.Pause, r.disks.Merged); err != nil {
		return nil, err
	}

	m := &r.arrival
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.over {
		return nil, errors.New("the replica of its disks is no longer in use")
	}
	if err := m.discard(); err != nil { // An earlier attempt may have left one. The primary makes one at a time.
		return nil, fmt.Errorf("stop the QEMU of an earlier migration: %w", err)
	}
	needs := apiv1.Needs{XML: r.current().DomainXML}
	if err := r.node.CheckGuestMemory(r.stream, needs, r.hello.MemoryBytes); err != nil {
		return nil, err
	}

	ctx, stop := virt.WhileProgressing(r.stream, r.hello.Domain, virt.StartTimeout)
	defer stop()

	d, err := standby.PrepareMove(ctx, r.node.Libvirt, specOf(r.current(), r.disks), on)
	m.domain = d
	if err != nil {
		return d, err
	}
	r.trackWrites(ctx)
	return d, nil
}

// cancelMove stops the QEMU of a migration that did not complete, unless the guest has been taken over meanwhile.
func (r *replica) cancelMove(d *standby.Standby) {
	if d == nil {
		return
	}
	m := &r.arrival
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.domain != d || m.over {
		return
	}
	if err := m.discard(); err != nil {
		r.log.Warn("the QEMU of a cancelled incoming migration did not stop cleanly", "err", err)
	}
}

// arrived returns the QEMU that has received the whole guest. If there is none, it stops any incomplete migration and
// returns nil. No further migration is accepted afterwards.
func (x *restore) arrived() (*standby.Standby, error) {
	ctx, cancel := x.untilDone(restoreTimeout)
	defer cancel()
	m := &x.arrival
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
	err := m.discard()
	x.log.Info("the incoming migration did not complete", "discarded_in", time.Since(began), "err", err)
	return nil, err
}

// close refuses further migrations, and stops a QEMU that has not resumed the guest.
func (m *arrival) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.over = true
	return m.discard()
}

func (m *arrival) discard() error {
	if m.domain == nil {
		return nil
	}
	if err := m.domain.Discard(); err != nil {
		return err
	}
	m.domain = nil
	return nil
}
