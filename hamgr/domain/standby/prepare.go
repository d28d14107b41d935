package standby

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/qemuversion"
	"github.com/hamgr/hamgr/storage"
)

// Prepare starts a standby, and returns when it waits for its state. Its tap devices are muted: a filter drops
// every packet for the standby. A waiting standby occupies none of libvirt's worker threads, so only memory limits the
// number of standbys.
//
// Errors include virt.ErrBusy and those of libvirt. Nothing is left behind after an error.
func Prepare(ctx context.Context, h *virt.Host, spec Spec) (*Standby, error) {
	guest, err := guestxml.Parse(spec.XML)
	if err != nil {
		return nil, err
	}
	if spec.taps, err = freeTapNames(ctx, h, spec); err != nil {
		return nil, err
	}
	token := rand.Text()
	t, err := standbyTree(ctx, spec, token)
	if err != nil {
		return nil, err
	}
	if !spec.trial {
		defer image.Lend(ctx, h, t).End(ctx)
	}
	def, xml, err := render(t, nil)
	if err != nil {
		return nil, err
	}
	if err := prepareDisks(ctx, h, def, spec); err != nil {
		return nil, err
	}
	if !spec.trial {
		if err := definition.PreserveNVRAM(h, def); err != nil {
			return nil, err
		}
	}
	if err := definition.RecordNVRAM(h, def); err != nil {
		return nil, err
	}
	files, err := filesOf(ctx, h, def, spec)
	if err != nil {
		return nil, err
	}

	s := startStandby(ctx, h, def, token, xml)
	s.files = files.withVariables(def)
	if err := s.setUp(ctx, spec, def); err != nil {
		return nil, errors.Join(fmt.Errorf("standby %s: %w", guest.Name, err), s.Discard())
	}
	return s, nil
}

// setUp waits for the standby's QEMU, and makes it wait for its state.
func (s *Standby) setUp(ctx context.Context, spec Spec, def *libvirtxml.Domain) error {
	muted := map[string]bool{}
	if err := s.awaitStart(ctx, muted); err != nil {
		return err
	}
	if spec.Moves {
		return s.listenForMigration(ctx, muted)
	}
	return s.listenForRestore(ctx, spec.QEMUVersion, def, muted)
}

// prepareDisks gives the replica's disks to QEMU's user. It returns virt.ErrBusy if the domain's name is in use.
func prepareDisks(ctx context.Context, h *virt.Host, def *libvirtxml.Domain, spec Spec) error {
	if err := h.CheckNameFree(ctx, def); err != nil {
		return err
	}
	var images []string
	for _, i := range spec.Disks {
		images = append(images, storage.DataOf(i.Path))
	}
	return h.ChownToQEMU(ctx, def, images)
}

// startStandby asks libvirt to start a paused QEMU, and returns without waiting for it.
func startStandby(ctx context.Context, h *virt.Host, def *libvirtxml.Domain, token, xml string) *Standby {
	s := &Standby{
		Name: def.Name, NICs: virt.NICsOf(def),
		host: h, uuid: def.UUID, token: token, created: make(chan struct{}),
	}
	go func() {
		defer close(s.created)
		s.createErr = h.CreatePaused(ctx, s.Name, token, xml)
	}()
	return s
}

// awaitStart waits until libvirt has started QEMU. It mutes each tap as soon as it appears, and records that in muted.
func (s *Standby) awaitStart(ctx context.Context, muted map[string]bool) error {
	tick := time.NewTicker(virt.PollInterval)
	defer tick.Stop()
	for {
		_ = hostnet.Mute(s.NICs, muted) // recordBridges tries again, and reports the error.
		select {
		case <-s.created:
			if s.createErr != nil {
				return explainStartError(s.createErr)
			}
			s.PID = virt.QEMUPID(s.Name)
			s.makeExpendable()
			return nil
		case <-ctx.Done():
			return fmt.Errorf("libvirt did not start it in time: %w", context.Cause(ctx))
		case <-tick.C:
		}
	}
}

// listenForRestore finds the RAM files of a started QEMU, and makes it wait for the stream of Activate.
func (s *Standby) listenForRestore(
	ctx context.Context, version string, def *libvirtxml.Domain, muted map[string]bool,
) (err error) {
	if version != "" {
		if s.QEMUVersion, err = s.host.QEMUVersion(ctx, s.Name); err != nil {
			return err
		}
		if err := qemuversion.Check(s.QEMUVersion, version); err != nil {
			return fmt.Errorf("%w; update QEMU on that host", err)
		}
	}
	s.RAMFiles, err = s.findRAMFiles(ctx, def)
	if err != nil {
		return err
	}
	s.RAMPath = s.RAMFiles[guestxml.MainRAM]
	s.stream, err = listen(ctx, s.host.Monitor(s.Name))
	if err != nil {
		return err
	}
	// This only tells QEMU to run once it has loaded its state. libvirt shows the domain as paused until then.
	if err := s.host.Resume(ctx, s.Name); err != nil {
		return err
	}
	return s.recordBridges(ctx, muted)
}

// recordBridges mutes the remaining taps, and records to which bridges libvirt has attached them.
func (s *Standby) recordBridges(ctx context.Context, muted map[string]bool) error {
	if err := hostnet.Mute(s.NICs, muted); err != nil || len(s.NICs) == 0 {
		return err
	}
	nics, err := s.attachedNICs(ctx)
	if err != nil {
		return err
	}
	s.NICs = nics
	return nil
}

// attachedNICs returns the interfaces with the bridges and VLANs that their libvirt networks have on this host.
func (s *Standby) attachedNICs(ctx context.Context) ([]virt.NIC, error) {
	info, err := s.host.Inspect(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	if len(info.NICs) != len(s.NICs) {
		return nil, fmt.Errorf("libvirt reports %d of its %d network interfaces", len(info.NICs), len(s.NICs))
	}

	for i, n := range info.NICs {
		if !n.OpenVSwitch { // A script or a hook may have chosen the bridge.
			info.NICs[i].Bridge = cmp.Or(hostnet.BridgeOf(n.Tap), n.Bridge, s.NICs[i].Bridge)
		}
	}
	return info.NICs, nil
}
