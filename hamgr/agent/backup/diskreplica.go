package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// diskReplica is a guest that is booted from its disks (core.ModeRestart). Nothing else of it is here before.
type diskReplica struct {
	*standby
	tried   bool // to start it
	ran     bool // it was started
	moves   arrival
	gathers bool // what comes is beside the disks, see prepare
	spare   bool // it is to be booted from an older copy
}

// helloFile is beside the disks: a hamgr that is started again can boot the guest from them.
const helloFile = "hello"

// prepare has the disks stay as they are until the first commit, if they can be booted as they are.
func (b *diskReplica) prepare(context.Context) error {
	if b.since == nil {
		return b.writeHello(helloFile)
	}
	if err := b.disks.KeepOlder(func() { b.olderGone("there is no room for the older copy of its disks beside what comes") }); err != nil {
		b.noSpare(err.Error())
		return b.writeHello(helloFile)
	}
	b.gathers = true
	return b.writeHello(laterHello)
}

func (s *standby) writeHello(name string) error {
	return durable.ReplaceJSON(filepath.Join(s.diskDir(), name), s.now())
}

// helloName is the file of this session: see laterHello.
func (s *standby) helloName() string {
	if b, ok := s.guest.(*diskReplica); ok && b.gathers {
		return laterHello
	}
	return helloFile
}

// forgetHello is for a guest that has a definition here now. The disks go later.
func (s *standby) forgetHello() {
	for _, name := range []string{helloFile, laterHello} {
		_ = os.Remove(filepath.Join(s.diskDir(), name))
	}
}

// left is the replica that an earlier process has had of a guest which is to run here now; nil: there is none. Nothing was said by the guest
// since that is not in it: its output waits for the backup's word.
func (b *Backups) left(ctx context.Context, o core.Protection) *standby {
	if o.Primary != b.node.Name || o.Phase != core.Recovering || o.ColdStart || o.Generation == 0 {
		return nil
	}
	dir := filepath.Join(b.node.DisksOf(o.Domain, o.UUID), strconv.FormatUint(o.Generation-1, 10))
	h, err := helloIn(dir)
	open := storage.LeftDisks
	if o.BootsSpare(b.node.Name) {
		open, h.Boot = storage.OlderDisks, true
	}
	if errors.Is(err, fs.ErrNotExist) || err == nil && !h.Boot {
		return nil
	}
	h.Generation = o.Generation - 1 // an older copy was moved there, see findSpare
	var disks *storage.Disks
	if err == nil {
		disks, err = open(dir, h.Session, h.Disks)
	}
	if err != nil {
		b.node.Log.Warn("the guest cannot be booted from what an earlier hamgr has left", "domain", o.Domain, "err", err)
		return nil
	}
	gone, conn := net.Pipe()
	gone.Close()
	s := newStandby(ctx, b, conn, nil, h)
	s.disks, s.prepared = disks, true
	close(s.over)
	return s
}

// BootedWith has the XML of the other guests that would be booted here if a host died.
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
	return fmt.Errorf("%w: frame type %d of a guest whose disks alone are copied", wire.ErrCorrupt, f.Type)
}

func (b *diskReplica) commit(epoch, _ uint64) error {
	err := b.disks.Commit(epoch)
	if err != nil {
		return err
	}
	if b.adopt(); b.hello.Last {
		return b.disks.Seal()
	}
	return nil
}

// listen: a guest that is booted knows no connection, so nothing that was sent to it is kept.
func (b *diskReplica) listen(context.Context, core.Protection, <-chan struct{}) (done chan struct{}) {
	done = make(chan struct{})
	close(done)
	return done
}

// run boots the guest from the last commit, or lets it go on if its memory has arrived. Its disks are made durable before that: the guest itself
// will only flush what it writes.
func (b *diskReplica) run(ctx context.Context, o core.Protection) (from string, err error) {
	start := time.Now()
	b.set.endSnapshotsOf(o.Domain)
	epoch, err := b.disks.Committed()
	if err == nil {
		err = b.disks.Freeze(o.Generation)
	}
	if err == nil {
		err = b.disks.Sync()
	}
	if err != nil {
		return "", err
	}
	synced := time.Since(start)
	from = fmt.Sprintf("booted from its disks as of epoch %d; they were durable after %d ms, and it began to boot", epoch, synced.Milliseconds())
	d, err := b.arrived(ctx)
	switch {
	case err != nil:
	case d != nil:
		from, err = "moved with its memory; it went on", b.goOn(ctx, o, d)
	default:
		err = b.boot(ctx, o)
		if b.spare = o.BootsSpare(b.set.node.Name); b.spare {
			from = o.BootedSpare() + "; it began to boot"
		}
	}
	if err != nil {
		return "", err
	}
	b.set.node.Trace.Write(trace.Event{Kind: trace.Restored, Domain: b.hello.Domain, Generation: b.hello.Generation, Epoch: epoch})
	return fmt.Sprintf("%s after %d ms", from, time.Since(start).Milliseconds()), nil
}

func (b *diskReplica) boot(ctx context.Context, o core.Protection) (err error) {
	release, err := b.set.reserve(ctx, b.hello.Domain, nil) // a trial ends
	if err != nil {
		return err
	}
	defer release()
	b.cards, err = b.set.node.Libvirt.Boot(ctx, specOf(b.now(), b.disks))
	b.tried, b.ran = !errors.Is(err, domain.ErrBusy), err == nil
	if err == nil && protocol.Leased(o) && b.cards == nil {
		err = errors.New("libvirt does not say through which devices it reaches the network")
	}
	if err == nil && protocol.Leased(o) { // its firmware takes longer than this
		b.gate, err = bufferqdisc.NewGate(o.Domain, node.Taps(b.cards), b.set.node.LeaseOf(o.Domain))
	}
	if err == nil {
		b.set.owner.Restoring(o, b.cards, nil)
	}
	return err
}

func (b *diskReplica) settle(core.Protection, time.Time) {
	b.forgetHello()
	if err := b.disks.Close(); err != nil {
		b.log.Warn("the files of the guest's disks were not closed cleanly", "err", err)
	}
	if d := b.moves.domain; d != nil {
		b.makeOrdinary(d)
	}
}

// end ends what a boot that failed may have left, or a copy that was to come.
func (b *diskReplica) end() error {
	b.moves.mu.Lock()
	defer b.moves.mu.Unlock()
	if b.moves.over = true; b.moves.domain != nil {
		return b.moves.domain.Discard()
	}
	var err error
	if b.tried {
		ctx, cancel := b.untilDone(restoreTimeout)
		defer cancel()
		err = b.set.node.Libvirt.EndBooted(ctx, b.hello.Domain, b.hello.UUID)
	}
	if err == nil && (b.spare || !b.ran) { // it may be tried again, also when this host has booted
		if err = b.disks.Return(); err == nil {
			_, err = b.disks.Flush()
		}
	}
	return err
}

func (b *diskReplica) close() {}
