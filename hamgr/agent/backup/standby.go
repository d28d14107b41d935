package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	standbyTimeout = 20 * time.Second
	catchUpTimeout = 3 * time.Second
	// restoreTimeout is for a QEMU that hangs. Many guests that are restored at once take their time.
	restoreTimeout = time.Minute
	settleAgain    = 5 * time.Second
	// tellTimeout bounds how long the end of a restore is told. The next process would tell it, too.
	tellTimeout = 10 * time.Second
)

// standby is a replica and the guest that would run from it (protocol.Standby). The goroutine of its
// connection fills the replica until the standby is taken over or discarded.
type standby struct {
	ctx   context.Context // of this process; package protocol knows of none
	set   *Backups
	log   *slog.Logger
	hello wire.Hello

	following sync.Mutex                        // held while what follows changes
	xml       atomic.Pointer[apiv1.GuestChange] // of the guest since hello; nil: it is the same

	conn     net.Conn
	receiver *wire.Receiver
	guest    guest
	disks    *storage.Disks // of the replica; nil: none was prepared
	resync   protocol.Resync
	reported sync.Once     // the failure of the disks
	givenUp  chan struct{} // set by reported; closed when the guest no longer depends on the failed disks
	moving   atomic.Bool   // a planned move to this host was requested
	prepared bool
	bootable time.Time // when a trial last showed that the guest could be booted here; used by one trial at a time
	begun    bool      // the first copy is over
	records  uint64    // of the checkpoint that has arrived

	loaded    time.Time // when QEMU had its state; zero: not known, or the guest has booted
	delivered time.Time // when the guest had what was sent to it before; set before listen's channel is closed

	cards []virt.NIC        // of the guest here, once it has some
	died  <-chan struct{}   // closed when the paused guest does not wait any more; nil: there is none that could end
	gate  *bufferqdisc.Gate // before the restored guest; nil: it needs none
	over  chan struct{}     // closed when the connection's goroutine has ended
	once  sync.Once         // of takeOver and discard: only the first counts
}

// guest is what a standby has beside the guest's disks, and how the guest is made to run.
type guest interface {
	// prepare is called when the disks are there. After an error nothing of the guest is left.
	prepare(ctx context.Context) error
	// accepted and committed add to what the primary is told.
	accepted(*wire.Accepted)
	committed(*wire.Committed)
	// take takes a message that is not about disks.
	take(f wire.Frame) error
	// commit makes an epoch the replica, whole or not at all.
	commit(epoch, records uint64) error
	// listen is called before run: what was sent to the guest waits for it, and it gets that once it is running. done is closed when
	// nothing more comes.
	listen(ctx context.Context, o core.Protection, running <-chan struct{}) (done chan struct{})
	// run lets the guest run from the last commit, behind standby.gate if it needs one, and says from which.
	run(o core.Protection) (from string, err error)
	// settle is called when the guest runs, since a time: it needs the replica no more.
	settle(o core.Protection, since time.Time)
	// end leaves nothing of the guest, if it does not run. After an error something of it may still be there.
	end() error
	// close is called after end when the guest was never to run.
	close()
}

func newStandby(ctx context.Context, set *Backups, conn net.Conn, r *wire.Receiver, h wire.Hello) *standby {
	s := &standby{ctx: ctx, set: set, conn: conn, receiver: r, hello: h, over: make(chan struct{}),
		log: set.node.Log.With("domain", h.Domain, "side", "backup")}
	if s.guest = (&memoryReplica{standby: s}); h.Boot {
		s.guest = &diskReplica{standby: s}
	}
	return s
}

func (s *standby) brings() protocol.Replica {
	return protocol.Replica{Domain: s.hello.Domain, UUID: s.hello.UUID, Generation: s.hello.Generation}
}

func (s *standby) CatchUp() (core.State, error) {
	c := s.set.node.Cluster
	ctx, cancel := context.WithTimeout(s.ctx, catchUpTimeout)
	defer cancel()
	changed, stop := c.Watch()
	defer stop()
	for {
		if known := c.State(); known.Index >= s.hello.RaftIndex {
			return known, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return core.State{}, &wire.RefusedError{Code: wire.CodeNotMine, Text: s.set.node.Name + " is out of contact with the managers"}
		}
	}
}

// Prepare starts the standby. What this host had of the guest before, as its primary or with an older
// replica, has ended then.
func (s *standby) Prepare() error {
	n, h := s.set.node, s.hello
	if err := s.set.owner.AwaitEnded(s.ctx, h.Domain); err != nil {
		return err
	}
	if err := n.Notes.Write(h.Domain, core.Note{UUID: h.UUID, Generation: h.Generation, Primary: h.Primary, Backup: n.Name}); err != nil {
		return err
	}
	if older := s.set.of(h.Domain); older != nil && older.hello.Generation < h.Generation {
		older.discard()
	}
	// The earlier copies have freed their memory now. A host may not have enough for two copies of a large guest.
	if !h.Boot { // else it takes none before it is booted
		if err := n.CheckGuestMemory(s.ctx, apiv1.Needs{XML: h.DomainXML}, h.MemoryBytes); err != nil {
			return err
		}
	}
	release, err := s.set.reserve(s.ctx, h.Domain, nil)
	if err != nil {
		return err
	}
	defer release()
	if err := s.openDisks(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.ctx, standbyTimeout+h.AllocationTime())
	defer cancel()
	if h.Boot && !h.Last {
		err = s.tryBoot(ctx)
	}
	if err == nil {
		err = s.guest.prepare(ctx)
	}
	if err != nil {
		return errors.Join(err, s.disks.Close())
	}
	s.prepared = true
	if !s.set.enlist(s) {
		s.discard()
		return s.second()
	}
	s.set.work.Go(s.watch)
	if len(h.Disks) > 0 {
		s.log.Info("receiving the guest's disks", "resync", s.resync, "generation", h.Generation)
		s.set.work.Go(s.flushDisks)
	}
	a := s.disks.Offer()
	s.guest.accepted(&a)
	return s.receiver.Accept(a)
}

func (s *standby) second() error {
	return fmt.Errorf("%s already has a replica of %s of the same or a later generation", s.set.node.Name, s.hello.Domain)
}

// ended is the end of the connection. A replica stays until the cluster has decided.
func (s *standby) ended(refused protocol.Refusal, err error) {
	h := s.hello
	switch refused {
	case protocol.NotMine:
		err = &wire.RefusedError{Code: wire.CodeNotMine, Text: fmt.Sprintf("%s is not the backup of %s", s.set.node.Name, h.Domain)}
	case protocol.Stale:
		err = &wire.RefusedError{Code: wire.CodeStale, Text: fmt.Sprintf("generation %d of %s has ended", h.Generation, h.Domain)}
	}
	if s.prepared {
		s.announceFailure()
	}
	if s.prepared && h.Last {
		s.discard() // its disks stay
		return
	}
	if s.prepared {
		s.log.Info("checkpoints stopped", "generation", h.Generation, "cause", err)
		s.restoreAnyway(err)
		return
	}
	s.log.Warn("refused", "primary", h.Primary, "generation", h.Generation, "err", err)
	refusal := &wire.RefusedError{Code: wire.CodeStandby, Text: err.Error()}
	errors.As(err, &refusal)
	s.receiver.Refuse(refusal)
	s.set.delist(s)
}

// watch tells the cluster when the paused guest has ended while checkpoints come: what is committed here
// then cannot be restored. The primary would find out only when it has a checkpoint to send, and its
// QEMU may hang.
func (s *standby) watch() {
	p, ok := s.guest.(*memoryReplica)
	if !ok {
		return
	}
	<-s.died // This is also closed when the standby is activated or discarded.
	p.freeOrphan()
	if wait.IsClosed(s.over) {
		return
	}
	s.conn.Close()
	s.giveUp("the standby on " + s.set.node.Name + " has ended")
}

// giveUp tells the cluster that there is nothing here from which the guest could be restored.
func (s *standby) giveUp(cause string) {
	n, h := s.set.node, s.hello
	p := n.Cluster.State().Protections[h.Domain]
	if p.Backup != n.Name || p.Generation != h.Generation {
		return
	}
	s.log.Warn(cause, "generation", h.Generation)
	_ = n.Tell(s.ctx, core.Command{Kind: core.GoSolo, Domain: h.Domain, Generation: h.Generation, Backup: n.Name, Cause: cause})
}

// noRoom says why no more of the disks is taken. The primary does not wait for an answer before the first commit. After it, the replica is good until
// the primary itself gives it up.
func (s *standby) noRoom() {
	cause := s.set.node.Name + " has no space left for the replica's disks"
	if _, err := s.disks.Committed(); errors.Is(err, storage.ErrEmpty) {
		s.giveUp(cause)
		return
	}
	s.receiver.RefuseRest(&wire.RefusedError{Code: wire.CodeStandby, Text: cause})
}

// Receive stages what comes until an epoch is whole.
func (s *standby) Receive() (epoch uint64, err error) {
	for {
		s.boundSilence()
		f, err := s.receiver.Next()
		if errors.Is(err, io.EOF) {
			return 0, errors.New("the primary host closed the connection")
		}
		if err != nil {
			return 0, err
		}
		switch f.Type {
		case wire.TypeDisk:
			err = s.disks.Add(f.Epoch, f.Payload)
		case wire.TypeSums:
			err = s.answerSums(f.Sums)
		case wire.TypeEnd:
			s.begun, s.records = true, f.Count
			s.disks.Expect(f.Epoch, f.DiskWrites)
			return f.Epoch, nil
		default:
			err = s.guest.take(f)
		}
		if (f.Type == wire.TypeDisk || f.Type == wire.TypeSums) && errors.Is(err, unix.ENOSPC) {
			s.noRoom()
		}
		if err != nil {
			return 0, err
		}
	}
}

func (s *standby) Commit(epoch uint64) error {
	if mutant.Is(mutant.AckBeforeApply) {
		_ = s.receiver.Commit(s.answer(epoch))
	}
	if err := s.guest.commit(epoch, s.records); err != nil {
		return err
	}
	s.set.node.Trace.Write(trace.Event{Kind: trace.Committed, Domain: s.hello.Domain, Generation: s.hello.Generation, Epoch: epoch})
	return nil
}

// answer is what the primary is told of a commit.
func (s *standby) answer(epoch uint64) wire.Committed {
	c := wire.Committed{Epoch: epoch}
	s.guest.committed(&c)
	return c
}

// Acknowledge tells the primary, and how many copies of the guest's input are here.
func (s *standby) Acknowledge(epoch uint64) error {
	if mutant.Is(mutant.AckBeforeApply) {
		return nil
	}
	return s.receiver.Commit(s.answer(epoch))
}

// discard ends a standby that nobody needs any more. It returns when nothing of it is left, whoever has
// begun that.
func (s *standby) discard() {
	s.once.Do(func() {
		s.conn.Close()
		if err := s.End(); err != nil {
			s.log.Warn("failed to stop the standby", "err", err)
		}
		s.guest.close()
		s.set.delist(s)
	})
}

// End ends the paused guest and frees the replica of its memory. The disks are flushed and kept, unless the guest was
// unprotected and its own disks supersede them. They are marked as failed if the paused guest may still have them open.
func (s *standby) End() (err error) {
	err = s.guest.end()
	if s.disks == nil {
		return err
	}
	if err != nil {
		s.disks.Spoil()
	}
	if s.superseded() {
		return errors.Join(err, s.disks.Discard())
	}
	s.sealDisks()
	err = errors.Join(err, s.disks.Close())
	s.startFailureReport()
	return err
}

// takeOver restores the guest here, in a goroutine of its own.
func (s *standby) takeOver(o core.Protection) {
	s.once.Do(func() { s.set.work.Go(func() { s.restore(o) }) })
}

// untilDone is for a restore that has begun. It is brought to its end also when this process is to stop: to break
// it off would end the guest.
func (s *standby) untilDone(limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(s.ctx), limit)
}

// restore hands the restored guest to the owner of this host's guests at once. Only then it makes the
// guest an ordinary domain: libvirt may take its time over that.
func (s *standby) restore(o core.Protection) {
	n, received := s.set.node, time.Now()
	s.conn.Close() // the former primary looks at that before it releases late output
	n.Notes.Alone(o)
	deliver, stop := context.WithCancel(context.WithoutCancel(s.ctx))
	defer stop()
	running := make(chan struct{})
	delivered := s.guest.listen(deliver, o, running)
	replies := s.watchReplies()
	c := protocol.TakeOver(o, s)
	c.Time = time.Now()
	defer time.AfterFunc(restoreTimeout, stop).Stop()
	if b, ok := s.guest.(*diskReplica); ok && c.Kind == core.GiveBack && b.retriable() && knowsSpares(n.Cluster.State()) {
		c.Spare = o.NotBooted(c.Cause)
	}
	if c.Kind == core.Restored {
		if len(replies) == 0 { // it has its network cards since it was booted
			replies = s.watchReplies()
		}
		close(running)
		s.set.owner.Restored(o, s.gate, c)
		s.log.Info(c.Cause, "generation", o.Generation)
		s.set.work.Go(func() { s.announce(c.Time) })
		s.guest.settle(o, c.Time)
	} else {
		stop()
		n.Flushing.Delete(o.Domain)
		s.log.Error("the guest could not be restored", "err", c.Cause)
		if s.gate != nil {
			s.gate.Abandon()
		}
		tell, stop := s.untilDone(tellTimeout)
		defer stop()
		_ = n.Tell(tell, c)
	}
	<-delivered
	s.set.delist(s)
	if c.Kind != core.Restored {
		replies.close()
		return
	}
	f := s.tell(o, received, c)
	s.set.work.Go(func() { s.tellReply(f, replies) })
}

func (s *standby) Restore(o core.Protection) (from string, err error) {
	return s.guest.run(o)
}

func (s *standby) announce(since time.Time) {
	if err := hostnet.AnnounceAll(context.WithoutCancel(s.ctx), s.cards, since); err != nil {
		s.log.Warn("failed to announce the restored guest on the network; switches will learn its location from its first packet", "err", err)
	}
}
