package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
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
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// memoryReplica is a guest whose QEMU waits here, with the replica of its memory mapped.
type memoryReplica struct {
	*standby
	domain   *domainstandby.Standby // nil: none was prepared
	recorder *input.Recorder        // of copies of the guest's input; nil: none
	full     bool                   // the recorder has no room for all, and that was logged
	copied   bool                   // the first copy is over

	trialLoad trialLoad

	mu      sync.Mutex       // guards what follows
	replica *storage.Replica // nil until the primary has described the memory
	arrived time.Time        // its last checkpoint
}

func (p *memoryReplica) prepare(ctx context.Context) (err error) {
	if p.domain, err = domainstandby.Prepare(ctx, p.set.node.Libvirt, specOf(p.hello, p.disks)); err != nil {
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
	if err = p.writeHello(); err != nil { // without its memory, the guest can still be booted from its disks
		err = errors.Join(err, p.end())
	}
	return err
}

// take stages what is the guest's memory and devices.
func (p *memoryReplica) take(f wire.Frame) (err error) {
	if p.replica == nil && f.Type != wire.TypeLayout {
		return fmt.Errorf("%w: frame type %d before the guest's memory is described", wire.ErrCorrupt, f.Type)
	}
	switch f.Type {
	case wire.TypeLayout:
		err = p.describe(f.Layout)
	case wire.TypeBegin:
		p.copied = true
		err = p.replica.Begin(p.hello.Generation, f.Epoch)
	case wire.TypePages:
		if p.copied {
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

// describe makes the replica for the memory that the primary describes.
func (p *memoryReplica) describe(layout wire.Layout) error {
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
	r, err := storage.NewReplica(dir, id, layout, p.domain.RAMFiles)
	if err != nil {
		_ = p.receiver.Refuse(&wire.RefusedError{Code: wire.CodeNoMemory, Text: err.Error()})
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replica = r
	return r.Attach(p.disks)
}

// commit applies the memory and the disks together.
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
	p.arrived = time.Now()
	return nil
}

func (p *memoryReplica) memory() *storage.Replica {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.replica
}

// run lets the guest run from the last committed checkpoint. Its taps come up behind the gate, if it needs one.
func (p *memoryReplica) run(ctx context.Context, o core.Protection) (from string, err error) {
	start := time.Now()
	if protocol.Leased(o) {
		if p.gate, err = bufferqdisc.NewGate(o.Domain, node.Taps(p.domain.NICs), p.set.node.LeaseOf(o.Domain)); err != nil {
			return "", err
		}
	}
	r := p.memory()
	if r == nil {
		return "", storage.ErrEmpty
	}
	if err := r.Freeze(o.Generation); err != nil {
		return "", err
	}
	epoch, _ := r.Committed()
	image := restoreImage(r)
	if o.Suspended {
		if err := p.domain.StaySuspended(ctx); err != nil {
			p.log.Warn("failed to keep the guest suspended; it will run", "err", err)
		}
	}
	promote := p.disks.Keep
	if p.moving.Load() { // the previous host can still take the guest back, so it pays to wait for the device
		promote = p.disks.Sync
	}
	if err := promote(); err != nil {
		return "", err
	}
	activated := time.Now()
	if err := p.domain.Activate(ctx, func(w io.Writer) error { return colo.WriteRestore(w, image) }); err != nil {
		return "", err
	}
	took := p.domain.Timing
	p.loaded = activated.Add(took.Taps + took.Stream)
	p.set.node.Trace.Write(trace.Event{Kind: trace.Restored, Domain: p.hello.Domain, Generation: p.hello.Generation, Epoch: epoch})
	return fmt.Sprintf("restored epoch %d in %d ms", epoch, time.Since(start).Milliseconds()), nil
}

func restoreImage(r *storage.Replica) colo.RestoreImage {
	image := colo.RestoreImage{Configuration: r.Layout().Configuration, Pages: r.OtherPages, DeviceState: r.DeviceState(), Run: true}
	for _, b := range r.Layout().Blocks {
		image.Blocks = append(image.Blocks, colo.Block{Name: b.Name, Size: b.Size})
	}
	return image
}

// settle makes the restored guest an ordinary domain, and frees what it does not need any more.
func (p *memoryReplica) settle(o core.Protection, since time.Time) {
	p.mu.Lock()
	stood := since.Sub(p.arrived)
	p.mu.Unlock()
	p.set.owner.Stood(o.Domain, stood)
	p.log.Info("the guest is running", "took", fmt.Sprintf("%+v", p.domain.Timing))
	p.keepDisks() // before a definition would start the guest from them
	if err := p.set.node.Libvirt.FinishSleep(p.ctx, o.Domain); err != nil {
		p.log.Warn("failed to complete the guest's suspend to RAM; if it hangs, run virsh reset", "err", err)
	}
	p.makeOrdinary(p.domain)
	p.forgetHello()
	p.freeReplica()
}

// makeOrdinary: without that, libvirt forgets a guest when it shuts down, or starts it from the disks that it had here in former times. So it is
// tried again while hamgr runs; the next hamgr does it then.
func (s *standby) makeOrdinary(d *domainstandby.Standby) {
	for {
		err := d.Settle(context.WithoutCancel(s.ctx))
		if err == nil || errors.Is(err, virt.ErrNoDomain) {
			return
		}
		s.log.Warn("failed to make the restored guest a persistent domain; retrying", "err", err)
		if node.Sleep(s.ctx, settleAgain) != nil {
			return
		}
	}
}

// end ends the paused guest and frees the replica of its memory.
func (p *memoryReplica) end() (err error) {
	if p.domain != nil {
		err = p.domain.Discard()
	}
	p.freeReplica()
	return err
}

func (p *memoryReplica) freeReplica() {
	if r := p.memory(); r != nil {
		_ = r.Discard()
	}
}
