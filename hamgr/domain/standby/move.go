package standby

import (
	"cmp"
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

// A guest that moves with its memory while it runs is sent by its own QEMU to a standby, which QEMU fills by itself.

// ErrBootsOnly means that a host can boot a guest, and cannot let it go on as it runs.
var ErrBootsOnly = errors.New("it can be booted there, but not migrated live")

// PrepareMove is PrepareStandby for a guest that another host's QEMU sends. Of it, Discard and Settle are of use, and Incoming, Arrived and Continue.
// Errors: ErrBootsOnly, and those of PrepareStandby.
func PrepareMove(ctx context.Context, h *virt.Host, spec Spec, on preflight.RunsOn) (*Standby, error) {
	if why, err := preflight.CheckLiveMigration(ctx, h, spec.XML, on); err != nil || why != "" {
		return nil, cmp.Or(err, fmt.Errorf("%w: %s", ErrBootsOnly, why))
	}
	spec.Moves = true
	return Prepare(ctx, h, spec)
}

func (s *Standby) readyToMove(ctx context.Context, muted map[string]bool) error {
	conn, theirs, err := qmp.SocketPair()
	if err != nil {
		return err
	}
	defer theirs.Close()
	if err := migration.Accept(ctx, s.host.Monitor(s.Name), theirs); err != nil {
		return errors.Join(err, conn.Close())
	}
	s.moves = conn
	return s.noteBridges(muted)
}

// Incoming is where the other QEMU's bytes go, and this one's answers come from.
func (s *Standby) Incoming() *net.UnixConn { return s.moves }

// Arrived says that all of the guest is here, and that it waits for Continue.
func (s *Standby) Arrived(ctx context.Context) (bool, error) {
	return migration.Arrived(ctx, s.host.Monitor(s.Name))
}

// Continue lets a guest run that has arrived. On return it does, and Settle is due; after an error it does not, and Discard is due.
func (s *Standby) Continue(ctx context.Context) error {
	if err := hostnet.SetTaps(s.NICs, netlink.LinkSetUp); err != nil {
		return err
	}
	_ = hostnet.Replug(s.NICs) // better without a network than not at all
	err := s.host.Resume(ctx, s.Name)
	for ; err != nil && virt.ProcessAlive(s.PID); time.Sleep(virt.PollInterval) { // it may run all the same
		is, unknown := s.host.RunState(ctx, s.Name)
		if unknown == nil && is != "running" {
			return fmt.Errorf("QEMU received the guest but did not resume it (%s): %w", is, err)
		}
		if is == "running" || ctx.Err() != nil {
			err = nil
		}
	}
	s.active = err == nil
	return err
}
