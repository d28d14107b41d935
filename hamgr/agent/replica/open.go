package replica

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/replica/seed"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/wire"
)

// lookupTimeout limits a question to libvirt, and the wait for a guest's slot.
const lookupTimeout = 20 * time.Second

func startQEMU(ctx context.Context, host *virt.Host, spec standby.Spec) (*standby.Standby, qemu, error) {
	s, err := standby.Prepare(ctx, host, spec)
	return s, s, err
}

// open acquires what a session needs. Earlier copies of the guest must have freed their memory, because a host may not
// have enough for two. The caller releases the replica even after an error.
func (r *replica) open() error {
	h := r.hello
	if !h.Boot { // In restart mode, the guest takes no memory before it is booted.
		need := max(h.MemoryBytes, h.MemoryBytes+r.host.memoryMargin()) // The sum may overflow.
		if err := r.node.CheckGuestMemory(r.ctx, apiv1.Needs{XML: h.DomainXML}, need); err != nil {
			return err
		}
	}
	if err := r.openDisks(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(r.ctx, virt.StartTimeout+h.AllocationTime())
	defer cancel()
	var err error
	if !h.Boot {
		err = r.prepareStandby(ctx)
	} else if !h.IsSingle() {
		err = r.tryBoot(ctx)
	}
	r.noteRefusedBases(err)
	if err != nil {
		return err
	}
	if err := r.prepareDisks(); err != nil {
		return err
	}

	if len(h.Disks) > 0 {
		r.log.Info("receiving the guest's disks", "resync", r.resync, "generation", h.Generation, "cause", r.cause.text)
		r.flushers.Go(r.flushDisks)
		r.seeder = seed.NewSender(r.node, h, r.disks, r.log)
		r.flushers.Go(func() { r.seeder.Run(r.ctx) })
	}
	if len(r.disks.Bases()) > 0 {
		r.flushers.Go(r.watchBases)
		r.flushers.Go(func() { r.host.surveyBases(r.stream, h, r.disks) })
	}
	return nil
}

// prepareStandby starts the paused QEMU, and begins to record the guest's input. Each checkpoint is written directly
// into that QEMU's RAM files, so that a failover only has to load the device state.
func (r *replica) prepareStandby(ctx context.Context) error {
	spec := specOf(r.hello, r.disks)
	spec.RollsBack = rollsBack(r.node.Cluster.State().Protections[r.hello.Domain], r.node.Name)
	description, process, err := r.host.startStandby(ctx, r.node.Libvirt, spec)
	if err != nil {
		return err
	}
	r.standby, r.qemu = description, process
	r.planTrialLoad()
	r.recordInput()
	r.trackWrites(ctx)
	return nil
}

// trackWrites starts the dirty bitmap of a standby whose QEMU is waiting for the guest.
func (r *replica) trackWrites(ctx context.Context) {
	if len(r.hello.Disks) == 0 {
		return
	}
	monitor := r.node.Libvirt.Monitor(r.hello.Domain)
	if err := mirror.MarkAll(ctx, monitor, wire.HandoverOf(r.hello.Session).Bitmap()); err != nil {
		r.log.Info("the standby cannot track writes; the resync after a move will compare checksums", "err", err)
	}
}
