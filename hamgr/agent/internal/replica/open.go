package replica

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/internal/seed"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// standbyTimeout limits the start of a QEMU, apart from the allocation of its memory.
const standbyTimeout = 20 * time.Second

func startQEMU(ctx context.Context, host *virt.Host, spec standby.Spec) (*standby.Standby, qemu, error) {
	s, err := standby.Prepare(ctx, host, spec)
	return s, s, err
}

// open acquires what a session needs. Earlier copies of the guest must have freed their memory, because a host may not
// have enough for two. The caller releases the replica even after an error.
func (r *replica) open() error {
	h := r.hello
	if !h.Boot { // In restart mode, the guest takes no memory before it is booted.
		if err := r.node.CheckGuestMemory(r.ctx, apiv1.Needs{XML: h.DomainXML}, h.MemoryBytes); err != nil {
			return err
		}
	}
	if err := r.openDisks(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(r.ctx, standbyTimeout+h.AllocationTime())
	defer cancel()
	if !h.Boot {
		if err := r.prepareStandby(ctx); err != nil {
			return err
		}
	} else if !h.Last {
		if err := r.tryBoot(ctx); err != nil {
			return err
		}
	}
	if err := r.prepareDisks(); err != nil {
		return err
	}

	if len(h.Disks) > 0 {
		r.log.Info("receiving the guest's disks", "resync", r.resync, "generation", h.Generation)
		r.flushers.Go(r.flushDisks)
		r.seeder = seed.NewSender(r.node, h, r.disks, r.log)
		r.flushers.Go(func() { r.seeder.Run(r.ctx) })
	}
	return nil
}

// prepareStandby starts the paused QEMU, and begins to record the guest's input. Each checkpoint is written directly into
// that QEMU's RAM files, so that a failover only has to load the device state.
func (r *replica) prepareStandby(ctx context.Context) error {
	spec := specOf(r.hello, r.disks)
	spec.RollsBack = rollsBack(r.node.Cluster.State().Protections[r.hello.Domain], r.node.Name)
	description, process, err := r.host.startStandby(ctx, r.node.Libvirt, spec)
	if err != nil {
		return err
	}
	r.standby, r.qemu = description, process
	if err := r.planTrialLoad(); err != nil {
		return err
	}
	r.recordInput()
	r.trackWrites(ctx)
	return nil
}

// rollsBack reports whether a guest that runs from the replica on a host may have forgotten what it told others.
//
// A standby gets its VM generation ID when it starts, before a failover can be told from a planned move. In checkpoint
// mode, both therefore count as a rollback.
func rollsBack(p core.Protection, host string) bool {
	if p.BootsSpare(host) {
		return p.Spare.LacksWrites()
	}
	return p.Mode == core.Checkpoint || p.WantedMode == core.Checkpoint
}

// specOf describes the domain that runs a guest from the given disks.
func specOf(h wire.Hello, disks *storage.Disks) standby.Spec {
	spec := standby.Spec{
		XML: h.DomainXML, QEMUVersion: h.QEMUVersion, Firmware: h.Firmware,
		Disks: map[string]image.Image{}, Under: map[string]image.Image{}, Beside: map[string]string{},
	}
	if spec.Firmware == nil {
		spec.Firmware, _ = h.BootFirmware.Unpack() // A boot with new firmware state is better than none.
	}

	for i, d := range h.Disks {
		if image.IsFirmwareTarget(d.Target) {
			spec.Beside[d.Target] = disks.Path(i)
			continue
		}
		spec.Disks[d.Target] = image.Image{Path: disks.Path(i), Format: disks.Format(i)}
		if d.Backing != nil {
			spec.Under[d.Target] = image.Image{Path: d.Backing.File, Format: d.Backing.Format}
		}
	}
	return spec
}
