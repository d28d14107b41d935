package standby

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/migration"
)

// ErrBootsOnly means that this host can boot a guest, but cannot be the destination of its live migration.
var ErrBootsOnly = errors.New("it can be booted there, but not migrated live")

// PrepareMove starts a standby that is the destination of a live migration. The source QEMU sends the memory directly
// to it, so it has no RAM files. Use Incoming, Arrived and Continue instead of Activate.
//
// It returns ErrBootsOnly, or the errors of Prepare. The caller must discard a standby that comes with an error.
func PrepareMove(ctx context.Context, h *virt.Host, spec Spec, on preflight.RunsOn) (*Standby, error) {
	why, err := preflight.CheckLiveMigration(ctx, h, spec.XML, on)
	if err != nil {
		return nil, err
	}
	if len(why) > 0 {
		return nil, fmt.Errorf("%w: %s", ErrBootsOnly, why)
	}

	spec.Moves = true
	s, err := Prepare(ctx, h, spec)
	if err != nil {
		return s, err
	}
	// The source QEMU would only report a broken connection.
	if err := preflight.CheckMigratedBlocks(ctx, h, s.Name, on.Blocks); err != nil {
		return s, fmt.Errorf("%w: %w", ErrBootsOnly, err)
	}
	return s, nil
}

// listenForMigration makes a started QEMU wait for a live migration on s.incoming.
func (s *Standby) listenForMigration(ctx context.Context, muted map[string]bool) error {
	conn, theirs, err := qmp.SocketPair()
	if err != nil {
		return err
	}
	defer theirs.Close()
	if err := migration.Accept(ctx, s.host.Monitor(s.Name), theirs); err != nil {
		return errors.Join(err, conn.Close())
	}
	s.incoming = conn
	return s.recordBridges(ctx, muted)
}

// Incoming returns the socket that the caller must connect to the source QEMU, in both directions.
func (s *Standby) Incoming() *net.UnixConn { return s.incoming }

// Arrived reports whether the migration is complete, and the guest is waiting for Continue.
func (s *Standby) Arrived(ctx context.Context) (bool, error) {
	return migration.Arrived(ctx, s.host.Monitor(s.Name))
}

// Continue resumes a guest that has arrived. On success the guest is running, and the caller must call Settle. After an
// error it is not running, and the caller must call Discard.
func (s *Standby) Continue(ctx context.Context) error {
	s.MakeEssential()
	if err := hostnet.SetTaps(s.NICs, netlink.LinkSetUp); err != nil {
		return err
	}
	_ = hostnet.Replug(s.NICs) // A guest without a network is better than no guest.

	if err := s.resume(ctx); err != nil {
		return err
	}
	s.active = true
	return nil
}

// resume lets the guest run. It may be running despite an error of libvirt, so it counts as running unless QEMU says
// otherwise, or exits.
func (s *Standby) resume(ctx context.Context) error {
	err := s.host.Resume(ctx, s.Name)
	if err == nil {
		return nil
	}

	for ; !s.hasExited(); time.Sleep(virt.PollInterval) {
		state, stateErr := s.host.RunState(ctx, s.Name)
		if stateErr == nil && state != "running" {
			return fmt.Errorf("QEMU received the guest but did not resume it (%s): %w", state, err)
		}
		if state == "running" || ctx.Err() != nil {
			return nil
		}
	}
	return err
}
