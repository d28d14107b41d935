package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	domainstandby "github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// diskReplica is the standby of a guest in restart mode. It consists of the disks only, from which the guest is booted.
type diskReplica struct {
	*standby
	tried bool // libvirt was asked to boot the guest
	ran   bool // the boot succeeded
	spare bool // the guest is booted from a stale replica
	moves arrival
}

func (b *diskReplica) prepare(context.Context) error {
	if b.disks.Since() != nil {
		if err := b.stageResync(); err != nil {
			return err
		}
	}
	return b.writeHello()
}

func (s *standby) writeHello() error { return s.disks.WriteHello(s.now()) }

// forgetHello is called once libvirt has a definition of the guest on this host.
func (s *standby) forgetHello() {
	if err := s.disks.RemoveHello(); err != nil {
		s.log.Warn("failed to remove the replica's description of the guest", "err", err)
	}
}

// reopenReplica opens the replica that an earlier process kept of a guest that must now run on this host. It returns
// nil if there is none. That replica has every acknowledged write, because the guest's output waited for its commits.
func (b *Backups) reopenReplica(ctx context.Context, o core.Protection) *standby {
	if o.Primary != b.node.Name || o.Phase != core.Recovering || o.ColdStart || o.Generation == 0 {
		return nil
	}
	dir := b.node.Disks().CopyDir(guestOf(o), o.Generation-1)
	info, stale := b.node.Disks().Inspect(dir), o.BootsSpare(b.node.Name)
	if info.Hello == nil || info.Err != nil {
		if info.Err != nil && !errors.Is(info.Err, fs.ErrNotExist) {
			b.node.Log.Warn("the guest cannot be booted from this host's copy",
				"domain", o.Domain, "dir", dir, "err", info.Err)
		}
		return nil
	}
	h := *info.Hello
	current := h.Boot && h.Generation == o.Generation-1 // a power cut can leave the copy from before a resync here
	if !current && !stale {
		return nil
	}
	h.Boot, h.Generation = true, o.Generation-1 // findSpare may have moved an older copy here
	disks, err := storage.Open(dir, storage.OpenOptions{Session: h.Session, Disks: h.Disks, Stale: stale})
	if err != nil {
		b.node.Log.Warn("the guest cannot be booted from this host's copy", "domain", o.Domain, "err", err)
		return nil
	}
	peer, conn := net.Pipe() // the standby needs a connection, but the primary is gone
	peer.Close()
	s := newStandby(ctx, b, conn, nil, h)
	s.disks, s.prepared = disks, true
	close(s.over)
	return s
}

// BootedWith returns the XML of the other guests that this host would boot if the given primary host failed.
func (b *Backups) BootedWith(domain, primary string) (list []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, s := range b.all {
		if s.hello.Boot && s.hello.Primary == primary && name != domain {
			list = append(list, s.now().DomainXML)
		}
	}
	return list
}

func (b *diskReplica) accepted(a *wire.Accepted) { a.Beside = true }

func (b *diskReplica) committed(*wire.Committed) {}

func (b *diskReplica) take(f wire.Frame) error {
	return fmt.Errorf("%w: unexpected frame type %d for a disk-only replica", wire.ErrCorrupt, f.Type)
}

func (b *diskReplica) commit(epoch, _ uint64) error {
	if err := b.disks.Commit(epoch); err != nil || !b.hello.Last {
		return err
	}
	return b.disks.Seal()
}

// listen does nothing. A guest that boots has no connections, so its incoming packets are not replayed.
func (b *diskReplica) listen(context.Context, core.Protection, <-chan struct{}) (done chan struct{}) {
	done = make(chan struct{})
	close(done)
	return done
}

// run boots the guest from the last commit, or resumes it if it has arrived by live migration.
func (b *diskReplica) run(o core.Protection) (from string, err error) {
	start := time.Now()
	b.set.endSnapshotsOf(o.Domain)
	epoch, err := b.disks.Committed()
	if err == nil {
		err = b.disks.Freeze(o.Generation)
	}
	if err != nil {
		return "", err
	}
	ctx, cancel := b.untilDone(restoreTimeout)
	defer cancel()
	d, err := b.arrived(ctx)
	switch {
	case err != nil:
	case d != nil:
		from, err = "moved with its memory; it went on", b.resumeMigrated(o, d)
	default:
		if err := b.disks.Sync(); err != nil { // A guest that boots will only flush its own writes.
			return "", err
		}
		from = fmt.Sprintf("booted from its disks as of epoch %d; they were durable after %d ms, and it began to boot",
			epoch, time.Since(start).Milliseconds())
		err = b.boot(o)
		b.spare = o.BootsSpare(b.set.node.Name)
		if b.spare {
			from = o.BootedSpare() + "; it began to boot"
		}
	}
	if err != nil {
		return "", err
	}
	b.set.node.Trace.Write(trace.Event{
		Kind: trace.Restored, Domain: b.hello.Domain, Generation: b.hello.Generation, Epoch: epoch,
	})
	return fmt.Sprintf("%s after %d ms", from, time.Since(start).Milliseconds()), nil
}

func (b *diskReplica) boot(o core.Protection) (err error) {
	ctx, cancel := b.untilDone(restoreTimeout + b.hello.AllocationTime())
	defer cancel()
	release, err := b.set.reserve(ctx, b.hello.Domain, nil) // this cancels a trial start
	if err != nil {
		return err
	}
	defer release()
	spec := specOf(b.now(), b.disks)
	spec.RollsBack = rollsBack(o, b.set.node.Name)
	b.cards, err = domainstandby.Boot(ctx, b.set.node.Libvirt, spec)
	b.tried, b.ran = !errors.Is(err, virt.ErrBusy), err == nil
	if err == nil && protocol.Leased(o) && b.cards == nil {
		err = errors.New("libvirt did not report its tap devices")
	}
	if err == nil && protocol.Leased(o) { // the gate is up before the guest's firmware has finished
		b.gate, err = bufferqdisc.NewGate(o.Domain, node.Taps(b.cards), b.set.node.LeaseOf(o.Domain))
	}
	if err == nil {
		b.set.owner.Restoring(o, b.cards, nil)
	}
	return err
}

func (b *diskReplica) settle(core.Protection, time.Time) {
	if d := b.moves.domain; d != nil {
		b.keepDisks()
		b.makeOrdinary(d)
	} else if err := b.disks.Close(); err != nil {
		b.log.Warn("failed to close the guest's disks", "err", err)
	}
	b.installNext()
	b.forgetHello()
}

// end stops the QEMU of an incoming migration or of a failed boot.
func (b *diskReplica) end() error {
	b.moves.mu.Lock()
	defer b.moves.mu.Unlock()
	b.moves.over = true
	if b.moves.domain != nil {
		return b.moves.domain.Discard()
	}
	var err error
	if b.tried {
		ctx, cancel := virt.WhileProgressing(context.WithoutCancel(b.ctx), b.hello.Domain, restoreTimeout)
		defer cancel()
		err = domainstandby.EndBooted(ctx, b.set.node.Libvirt, b.hello.Domain, b.hello.UUID)
	}
	if err == nil && (b.spare || !b.ran) { // the boot can be tried again
		if err := b.disks.Return(); err != nil { // it stays a primary copy, which can be booted too
			b.log.Warn("failed to turn the guest's disks back into a replica", "err", err)
		}
	}
	return err
}

// retriable reports whether the disks still have every acknowledged write after a boot has failed.
func (b *diskReplica) retriable() bool { return !b.ran && b.disks != nil && b.disks.Check() == nil }

func (b *diskReplica) close() {}
