package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	domainstandby "github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// memoryReplica implements guest for the modes that replicate memory. It writes each checkpoint directly into the RAM
// files of a paused QEMU, so that a failover only has to load the device state.
type memoryReplica struct {
	*standby
	domain        *domainstandby.Standby // nil until prepare has started it
	recorder      *input.Recorder        // holds the copies of the guest's incoming packets; nil if there are none
	full          bool                   // the recorder has dropped packets, and that was logged
	firstCopyDone bool                   // pages are now staged in checkpoints instead of written directly

	trialLoad trialLoad
	claimed   atomic.Bool // by run or by freeOrphan, whichever comes first
	reserving atomic.Bool // the replica's memory is still being allocated

	mu         sync.Mutex       // guards what follows
	replica    *storage.Replica // nil until the primary has sent the memory layout
	freed      bool             // freeReplica was called, so no replica may be added
	lastCommit time.Time
}

// prepare starts the paused QEMU, and begins to record the guest's input.
func (p *memoryReplica) prepare(ctx context.Context) (err error) {
	spec := specOf(p.hello, p.disks)
	spec.RollsBack = rollsBack(p.set.node.Cluster.State().Protections[p.hello.Domain], p.set.node.Name)
	p.domain, err = domainstandby.Prepare(ctx, p.set.node.Libvirt, spec)
	if err != nil {
		return err
	}
	if err := p.planTrialLoad(); err != nil {
		return errors.Join(err, p.end())
	}
	p.cards, p.died = p.domain.NICs, p.domain.Ended()
	p.recordInput()
	if len(p.hello.Disks) == 0 {
		return nil
	}
	p.trackWrites(ctx)
	// With its definition stored, the guest can still be booted from the disks if this host loses the memory.
	if err := p.writeHello(); err != nil {
		p.close()
		return errors.Join(err, p.end())
	}
	return nil
}

// take handles a frame about the guest's memory, device state or input.
func (p *memoryReplica) take(f wire.Frame) (err error) {
	if p.replica == nil && f.Type != wire.TypeLayout {
		return fmt.Errorf("%w: frame type %d before the guest's memory is described", wire.ErrCorrupt, f.Type)
	}
	switch f.Type {
	case wire.TypeLayout:
		err = p.createReplica(f.Layout)
	case wire.TypeBegin:
		p.firstCopyDone = true
		err = p.replica.Begin(p.hello.Generation, f.Epoch)
	case wire.TypePages:
		if p.firstCopyDone {
			err = p.replica.AddPages(f.Payload)
		} else {
			err = p.replica.WritePages(f.Payload)
		}
	case wire.TypeDeviceState:
		p.replica.KeepDeviceState(f.Payload)
	case wire.TypeForget:
		if p.recorder != nil {
			p.recorder.Forget(f.Taken)
		}
	}
	return err
}

// createReplica opens the replica for the guest's memory layout. It tells the primary if that fails.
func (p *memoryReplica) createReplica(layout wire.Layout) error {
	if p.replica != nil {
		return fmt.Errorf("%w: the guest's memory is described twice", wire.ErrCorrupt)
	}
	var blocks []apiv1.Block
	for _, b := range layout.Blocks {
		blocks = append(blocks, apiv1.Block(b))
	}
	if err := p.domain.Takes(p.ctx, blocks); err != nil {
		_ = p.receiver.Refuse(&wire.RefusedError{Code: wire.CodeStandby, Text: err.Error()})
		return err
	}
	dir := filepath.Join(p.set.node.MemoryDir, "replicas", p.hello.Domain)
	id := storage.Identity{Domain: p.hello.Domain, Generation: p.hello.Generation}
	r, err := storage.OpenReplica(dir, id, layout, p.domain.RAMFiles)
	if err != nil {
		_ = p.receiver.Refuse(&wire.RefusedError{Code: wire.CodeNoMemory, Text: err.Error()})
		return err
	}
	p.mu.Lock()
	p.replica = r
	freed := p.freed
	p.mu.Unlock()
	if freed {
		return errors.Join(storage.ErrReplicaEnded, r.Discard())
	}
	p.reserving.Store(true)
	p.set.work.Go(func() { p.reserveMemory(r) })
	return r.Attach(p.disks)
}

// reserveMemory allocates the replica beside the connection, which must keep reading because the guest's disk writes
// wait for it. The guest does not count as protected until that is done.
func (p *memoryReplica) reserveMemory(r *storage.Replica) {
	switch err := r.Reserve(p.ctx); {
	case err == nil:
		p.reserving.Store(false)
	case !errors.Is(err, storage.ErrReplicaEnded) && p.ctx.Err() == nil:
		p.giveUp(fmt.Sprintf("%s could not reserve memory for the replica: %v", p.set.node.Name, err))
		p.conn.Close()
	}
}

// commit applies the staged memory and disk writes atomically.
func (p *memoryReplica) commit(epoch, records uint64) error {
	if p.replica == nil {
		return fmt.Errorf("%w: a checkpoint before the guest's memory is described", wire.ErrCorrupt)
	}
	if err := p.replica.Commit(p.hello.Generation, epoch, records); err != nil {
		return err
	}
	if err := p.advanceTrialLoad(); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastCommit = time.Now()
	return nil
}

// memory returns the replica, or nil if it does not exist yet. Any goroutine may call it.
func (p *memoryReplica) memory() *storage.Replica {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.replica
}

// run restores the guest from the last committed checkpoint, and describes that for the log. If the guest's output
// depends on a lease, the gate is installed before its taps come up.
func (p *memoryReplica) run(o core.Protection) (from string, err error) {
	start := time.Now()
	if protocol.Leased(o) {
		p.gate, err = bufferqdisc.NewGate(o.Domain, node.Taps(p.domain.NICs), p.set.node.LeaseOf(o.Domain))
		if err != nil {
			return "", err
		}
	}
	r := p.memory()
	if r == nil {
		return "", storage.ErrEmpty
	}
	if p.claimed.Swap(true) {
		return "", errors.New("the standby's QEMU has exited")
	}
	p.domain.MakeEssential()
	if err := r.Freeze(o.Generation); err != nil {
		return "", err
	}
	epoch, _ := r.Committed()
	image := restoreImage(r)
	if err := p.promote(p.moving.Load()); err != nil {
		return "", err
	}
	ctx, cancel := p.resumeContext()
	defer cancel()
	if o.Suspended {
		if err := p.domain.StaySuspended(ctx); err != nil {
			p.log.Warn("failed to keep the guest suspended; it will run", "err", err)
		}
	}
	activated := time.Now()
	if err := p.domain.Activate(ctx, func(w io.Writer) error { return colo.WriteRestore(w, image) }); err != nil {
		return "", err
	}
	took := p.domain.Timing
	p.loaded = activated.Add(took.Taps + took.Stream)
	p.set.node.Trace.Write(trace.Event{
		Kind: trace.Restored, Domain: p.hello.Domain, Generation: p.hello.Generation, Epoch: epoch,
	})
	return fmt.Sprintf("restored epoch %d in %d ms", epoch, time.Since(start).Milliseconds()), nil
}

// restoreImage returns the parts of the last commit that are not already in QEMU's RAM files.
func restoreImage(r *storage.Replica) colo.RestoreImage {
	image := colo.RestoreImage{
		Configuration: r.Layout().Configuration, Pages: r.OtherPages, DeviceState: r.DeviceState(), Run: true,
	}
	for _, b := range r.Layout().Blocks {
		image.Blocks = append(image.Blocks, colo.Block{Name: b.Name, Size: b.Size})
	}
	return image
}

// settle makes a guest that has been running since the given time an ordinary domain, and frees the replica.
func (p *memoryReplica) settle(o core.Protection, since time.Time) {
	p.mu.Lock()
	downtime := since.Sub(p.lastCommit)
	p.mu.Unlock()
	p.set.owner.Stood(o.Domain, downtime)
	p.log.Info("the guest is running", "took", fmt.Sprintf("%+v", p.domain.Timing))
	if err := p.set.node.Libvirt.FinishSleep(p.ctx, o.Domain); err != nil {
		p.log.Warn("failed to complete the guest's suspend to RAM; if it hangs, run virsh reset", "err", err)
	}
	p.keepDisks() // This must precede the persistent definition, which lets libvirt boot from these disks.
	p.makeOrdinary(p.domain)
	p.installNext()
	p.forgetHello()
	p.freeReplica()
}

// makeOrdinary makes a restored guest a persistent domain. Otherwise libvirt would forget the guest when it shuts down,
// or would start it from outdated disks. It therefore retries until this daemon stops, and the next one continues.
func (s *standby) makeOrdinary(d *domainstandby.Standby) {
	for {
		err := d.Settle(context.WithoutCancel(s.ctx))
		if err == nil || errors.Is(err, virt.ErrNoDomain) {
			return
		}
		s.log.Warn("failed to make the restored guest a persistent domain; retrying", "err", err)
		if wait.Sleep(s.ctx, settleAgain) != nil {
			return
		}
	}
}

// end destroys the paused QEMU and frees the replica of the memory.
func (p *memoryReplica) end() (err error) {
	if p.domain != nil {
		err = p.domain.Discard()
	}
	p.freeReplica()
	return err
}

// freeOrphan frees the replica of a QEMU that has died, without waiting for the managers. If the OOM killer chose that
// QEMU, it gains little while this process has the RAM files open, and would go on to kill a guest.
func (p *memoryReplica) freeOrphan() {
	if !p.claimed.Swap(true) {
		p.freeReplica()
	}
}

func (p *memoryReplica) freeReplica() {
	p.mu.Lock()
	r := p.replica
	p.freed = true
	p.mu.Unlock()
	if r != nil {
		_ = r.Discard()
	}
}
