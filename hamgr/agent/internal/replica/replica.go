package replica

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/internal/seed"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// replica is everything that this host holds of a guest for one generation.
type replica struct {
	host     *Host
	node     *node.Node
	log      *slog.Logger
	hello    wire.Hello // describes the guest as of the session's start; see current
	admitted uint64     // the index of the cluster state that admitted the session

	ctx       context.Context // ends when the release begins, or the daemon stops
	cancel    context.CancelCauseFunc
	stream    context.Context // also ends when no more checkpoints are accepted
	endStream context.CancelCauseFunc
	users     sync.WaitGroup
	flushers  sync.WaitGroup // users of the disks alone, for which the memory need not wait

	// These are set while the replica is opening, and do not change afterwards.
	conn     net.Conn // of the session; nil if the replica was opened from disk_dir
	disks    *storage.Disks
	resync   protocol.Resync
	seeder   *seed.Sender     // copies the disks to the next backup host on request
	standby  *standby.Standby // nil in restart mode
	qemu     qemu             // controls standby
	recorder *input.Recorder  // holds the copies of the guest's incoming packets; nil if there are none

	memory    atomic.Pointer[storage.Replica]       // nil until the primary has sent the memory layout
	reserving atomic.Bool                           // that memory is still being allocated
	arrival   arrival                               // of a live migration
	addresses atomic.Pointer[[]apiv1.SourceAddress] // those that the guest has used; see PreparePorts
	committed atomic.Pointer[time.Time]             // when the memory was last committed
	trialLoad trialLoad
	preload   preload

	following sync.Mutex                        // held by Follow
	change    atomic.Pointer[apiv1.GuestChange] // the latest change of the definition, or nil
	moving    atomic.Bool                       // a planned move to this host was requested
	reported  sync.Once                         // the failure of the disks
	givenUp   chan struct{}                     // closed when the guest no longer depends on the failed disks

	// Only the slot's goroutine uses these.
	bootable time.Time // when a trial start last succeeded
	restored bool      // the guest runs from the disks
}

// qemu is the part of standby.Standby that acts on its process. Tests replace it.
type qemu interface {
	Takes(ctx context.Context, guest []apiv1.Block) error
	Follow(ctx context.Context, first, last, now string) (lacks []string, err error)
	Ended() <-chan struct{}
	MakeEssential()
	StaySuspended(ctx context.Context) error
	Preload(write func(io.Writer) error) error
	Activate(ctx context.Context, write func(io.Writer) error) error
	Settle(ctx context.Context) error
	Discard() error
}

func newReplica(h *Host, hello wire.Hello) *replica {
	r := &replica{
		host: h, node: h.node, hello: hello, givenUp: make(chan struct{}), seeder: new(seed.Sender),
		log: h.node.Log.With("domain", hello.Domain, "side", "backup"),
	}
	r.ctx, r.cancel = context.WithCancelCause(h.ctx)
	r.stream, r.endStream = context.WithCancelCause(r.ctx)
	return r
}

func idOf(h wire.Hello) protocol.Replica {
	return protocol.Replica{Domain: h.Domain, UUID: h.UUID, Generation: h.Generation}
}

// obsolete reports whether the cluster no longer wants the replica. A state from before its session proves nothing.
func (r *replica) obsolete(known core.State) bool {
	p, protected := known.Protections[r.hello.Domain]
	return known.Index >= r.admitted && protocol.Obsolete(r.node.Name, idOf(r.hello), p, protected)
}

// disconnect ends the stream of checkpoints, and returns when its connection is closed.
func (r *replica) disconnect() {
	r.endStream(storage.ErrReplicaEnded)
	if r.conn != nil {
		r.conn.Close()
	}
}

// until returns a context that also ends with the replica's ctx or stream.
func until(ctx, replica context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(replica, func() { cancel(storage.ErrReplicaEnded) })
	return ctx, func() { stop(); cancel(nil) }
}

// release ends the replica's users, and then frees everything that it holds. It also works for a replica that is only
// partly open. A restored guest keeps its QEMU and its disks.
//
// notStopped is the error of a failed attempt to stop a guest that was booted from the disks. An error from release
// means that some QEMU may still exist.
func (r *replica) release(notStopped error) error {
	r.cancel(storage.ErrReplicaEnded)
	r.disconnect()
	r.users.Wait()
	err := notStopped
	if !r.restored {
		err = errors.Join(err, r.arrival.close())
	}
	if !r.restored && r.qemu != nil {
		err = errors.Join(err, r.qemu.Discard())
	}
	r.preload.finish()
	if memory := r.memory.Swap(nil); memory != nil {
		_ = memory.Discard() // It frees the memory in any case, and the next replica replaces leftover files.
	}
	r.closeRecorder()
	r.flushers.Wait()
	if r.disks != nil {
		err = errors.Join(err, r.closeDisks(err == nil))
	}
	if err != nil {
		r.log.Warn("failed to release the replica", "err", err)
	}
	return err
}

// closeDisks flushes and keeps the copy, unless the guest was unprotected and its own disks supersede it. The flush keeps
// it crash-consistent across a reboot. An unfinished merge is left to the next session, because it can take long.
func (r *replica) closeDisks(qemuStopped bool) error {
	if r.restored { // libvirt has the guest's definition now.
		return errors.Join(r.disks.Close(), r.disks.RemoveHello())
	}
	if !qemuStopped { // It may still write to the disks.
		r.disks.Spoil()
	}
	if r.superseded() {
		return r.disks.Discard()
	}
	if merged, err := r.disks.Merged(); merged && err == nil {
		if err := r.disks.Seal(); err != nil && !errors.Is(err, storage.ErrIncomplete) {
			r.log.Warn("the final flush of the replica failed", "err", err)
		}
	}
	defer r.startFailureReport()
	return r.disks.Close()
}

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
	var err error
	if !h.Boot {
		err = r.prepareStandby(ctx)
	} else if !h.Last {
		err = r.tryBoot(ctx)
	}
	if err == nil {
		err = r.prepareDisks()
	}
	if err == nil && len(h.Disks) > 0 {
		r.log.Info("receiving the guest's disks", "resync", r.resync, "generation", h.Generation)
		r.flushers.Go(r.flushDisks)
		r.seeder = seed.NewSender(r.node, h, r.disks, r.log)
		r.flushers.Go(func() { r.seeder.Run(r.ctx) })
	}
	return err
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
func rollsBack(o core.Protection, host string) bool {
	if o.BootsSpare(host) {
		return o.Spare.LacksWrites()
	}
	return o.Mode == core.Checkpoint || o.WantedMode == core.Checkpoint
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
