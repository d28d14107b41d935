package domain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/vishvananda/netlink"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/migration"
)

// A guest that moves with its memory while it runs is sent by its own QEMU to a standby, which QEMU fills by itself.

// ErrBootsOnly means that a host can boot a guest, and cannot let it go on as it runs.
var ErrBootsOnly = errors.New("it can be booted there, but not migrated live")

// Stays is why a guest cannot move with its memory, as far as its definition tells; empty: it may be able to.
func (i Info) Stays() string {
	if len(guestxml.Devices(i.Domain).Hostdevs) > 0 {
		return "it uses host devices (hostdev)"
	}
	return ""
}

// RunsOn is what a guest runs on, as far as a host that it moves to has to know.
type RunsOn struct {
	QEMUVersion string `json:"qemu_version"`
	HostCPU     string `json:"host_cpu,omitempty"` // libvirt's XML of its host's CPU, if the guest has the same
}

// RunsOn is that of a guest which runs here.
func (h *Host) RunsOn(ctx context.Context, i Info) (on RunsOn, err error) {
	if on.QEMUVersion = i.QEMUVersion; hasHostCPU(i.Domain) {
		on.HostCPU, err = h.cpu(ctx)
	}
	return on, err
}

// PrepareMove is PrepareStandby for a guest that another host's QEMU sends. Of it, Discard and Settle are of use, and Incoming, Arrived and Continue.
// Errors: ErrBootsOnly, and those of PrepareStandby.
func (h *Host) PrepareMove(ctx context.Context, spec StandbySpec, on RunsOn) (*Standby, error) {
	if why, err := h.bootsOnly(ctx, spec.XML, on); err != nil || why != "" {
		return nil, cmp.Or(err, fmt.Errorf("%w: %s", ErrBootsOnly, why))
	}
	spec.Moves = true
	return h.PrepareStandby(ctx, spec)
}

// bootsOnly: QEMU goes on with a guest of an older QEMU, and not of a newer one. It may not notice that the CPU is another one, but the guest would.
func (h *Host) bootsOnly(ctx context.Context, text string, on RunsOn) (string, error) {
	d, err := guestxml.Parse(text)
	if err != nil {
		return "", err
	}
	return look(ctx, h, "compare this host with that of "+d.Name, func(c *libvirt.Connect) (string, error) {
		list, err := emulatorMisfits(c, d, "")
		if err == nil && d.Type == "kvm" {
			var more []string
			more, err = cpuMisfits(c, d, on.HostCPU)
			list = append(list, more...)
		}
		if err != nil {
			return "", err
		}
		here, err := c.GetVersion()
		if there := versionNumber(on.QEMUVersion); here < there {
			list = append(list, fmt.Sprintf("its QEMU is older than version %s, which the guest runs on", on.QEMUVersion))
		}
		return strings.Join(list, "; "), err
	})
}

// versionNumber is a version of QEMU as libvirt counts; 0: it is none.
func versionNumber(text string) uint32 {
	var major, minor, micro uint32
	if _, err := fmt.Sscanf(text, "%d.%d.%d", &major, &minor, &micro); err != nil {
		return 0
	}
	return major*1e6 + minor*1e3 + micro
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
	for ; err != nil && alive(s.PID); time.Sleep(pollEvery) { // it may run all the same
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
