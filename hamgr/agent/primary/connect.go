package primary

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	domainimage "github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
	"libvirt.org/go/libvirtxml"
)

// checkpoints is QEMU in its session: a *colo.Session.
type checkpoints interface {
	Ready() error
	SetQuiet(quiet bool)
	WaitRequest(ctx context.Context) error
	CaptureEarly(ctx context.Context, stopped, saved func() error, sink colo.Sink) ([]byte, error)
	Resume() error
	Disarm(ctx context.Context) error
}

func (s *stream) Connect(o core.Protection) error {
	if err := s.connect(o, guestxml.Problems); err != nil {
		return err
	}
	s.memory, s.confirm = s.info.MemoryBytes, s.releaseDeadline
	s.watches.Go(s.endWithPanic)
	s.watches.Go(s.tellChanges)
	return nil
}

// open begins a new session, and hands it to the parts.
func (s *stream) open(o core.Protection) {
	s.stats.session(true)
	s.session = &session{initial: o}
	s.ctx, s.end = context.WithCancelCause(s.lifetime)
	s.progress = progress{checkpoint: wire.NewCheckpoint(), suspended: o.Suspended, seen: s.Order()}
	s.network.session, s.input.session, s.disks.session = s.session, s.session, s.session
}

// connect is for a guest that has none of these problems.
func (s *stream) connect(o core.Protection, problems func(*libvirtxml.Domain) []string) error {
	s.open(o)
	s.watches.Go(s.endWithGeneration)
	if err := node.Sleep(s.ctx, time.Until(s.notBefore)); err != nil {
		return s.rootCause(err)
	}
	var err error
	if s.info, err = s.node.Libvirt.Lookup(s.ctx, o.Domain); err != nil {
		return s.rootCause(err)
	}
	if list := problems(s.info.Domain); len(list) > 0 { // somebody has changed it since hamgr protect
		return fmt.Errorf("%s cannot be protected in its current state: %s", o.Domain, strings.Join(list, "; "))
	}
	if o.Mode != core.ModeRestart && !guestxml.HasPlainMemory(s.info.Domain) {
		if err := s.node.Cluster.State().Nodes[o.Backup].CheckSpecialMemory(); err != nil {
			return fmt.Errorf("backup host %s: %w", o.Backup, err)
		}
	}
	last := domainimage.LastRun{Host: o.Primary, UUID: o.UUID, Generation: o.Generation}
	if g, err := domainimage.CheckNewest(s.ctx, s.node.Libvirt, o.Domain, last, s.node.Name, false); err == nil && g.RunsOlder() { // its replica would take the place of the newest ones
		return fmt.Errorf("%s would use outdated disks: %s; %s, or run hamgr unprotect and then hamgr protect --lose-newer-writes", o.Domain, g.Problem(), g.Advice())
	}
	s.pauseReason()
	if err := s.machine.watchQEMU(s.info.PID); err != nil {
		return err
	}
	s.qemu = s.machine.qemu
	s.watches.Go(s.endWithQEMU)
	s.watches.Go(s.endWithDisk)
	if err := s.awaitTurn(); err != nil {
		return err
	}
	if err := s.findDisks(); err != nil {
		return s.rootCause(err)
	}
	s.tellSize(o)
	if o.Mode == core.ModeRestart { // what the guest keeps beside its disks is copied as they are
		list, err := domainimage.FirmwareDisks(s.ctx, s.node.Libvirt, s.info)
		if err != nil {
			return s.rootCause(err)
		}
		s.volumes = append(s.volumes, list...)
	}
	if err := s.network.begin(node.Taps(s.info.NICs)); err != nil {
		return s.rootCause(err)
	}
	s.machine.freeQEMU(s.ctx, false)
	if err := errors.Join(s.node.Notes.Primary(o), s.node.Changes.Copied(o)); err != nil {
		return err
	}
	if err := s.dial(); err != nil {
		return s.rootCause(fmt.Errorf("backup host %s: %w", o.Backup, err))
	}
	return nil
}

// tellSize corrects what the cluster has noted of the guest.
func (s *stream) tellSize(o core.Protection) {
	state := s.node.Cluster.State()
	now := core.Order{Memory: s.info.MemoryBytes, Disks: len(s.volumes) > 0}
	now.HugePages = state.AsHugePages(preflight.HugePagesOf(s.info.Domain))
	if (now.Memory != o.Memory || now.Disks != o.Disks || now.HugePages != o.HugePages) && state.Knows(core.Resized) {
		s.report.Tell(core.Command{Kind: core.Resized, Domain: o.Domain, Generation: o.Generation, Protection: &core.Protection{Order: now}})
	}
}

// findDisks has an overlay over each disk on shared storage, so that a backup needs no copy of the whole disk.
func (s *stream) findDisks() (err error) {
	host, o := s.node.Libvirt, s.initial
	if s.volumes, err = domainimage.Disks(s.ctx, host, s.info); err != nil || o.CopyShared || !slices.ContainsFunc(s.volumes, domainimage.Disk.TakesOverlay) {
		return err
	}
	dir := filepath.Join(s.node.DisksOf(o.Domain, o.UUID), strconv.FormatUint(o.Generation, 10))
	if err = domainimage.CreateOverlays(s.ctx, host, o.Domain, dir, s.volumes); err == nil {
		s.info, err = host.Lookup(s.ctx, o.Domain)
	}
	if err == nil {
		s.volumes, err = domainimage.Disks(s.ctx, host, s.info)
	}
	return err
}

// awaitTurn waits until this host has time for one more first copy.
func (s *stream) awaitTurn() error {
	select {
	case s.node.Copies <- struct{}{}:
		s.hasTurn = true
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

func (s *stream) endTurn() {
	if s.hasTurn {
		s.hasTurn = false
		<-s.node.Copies
	}
}

func (s *stream) dial() (err error) {
	n := s.node
	state := n.Cluster.State()
	if s.conn, err = n.Endpoint.Dial(s.ctx, transport.Checkpoint, state.Nodes[s.initial.Backup].Addr); err != nil {
		return err
	}
	s.sender = wire.NewSender(s.conn)
	hello := wire.Hello{
		Domain: s.info.Name, UUID: s.info.UUID, Primary: s.initial.Primary, Generation: s.initial.Generation,
		RaftIndex: state.Index, DomainXML: s.info.XML, QEMUVersion: s.info.QEMUVersion, MemoryBytes: s.info.MemoryBytes,
		Disks: node.WireDisks(s.volumes), Boot: s.initial.Mode == core.ModeRestart, AwaitsTrial: true,
	}
	ctx, cancel := context.WithTimeout(s.ctx, helloTimeout+hello.AllocationTime())
	defer cancel()
	if len(s.volumes) > 0 {
		hello.Session, hello.Known = s.disks.marks.known(ctx, s.disks)
	}
	if s.initial.Input && !hello.Boot {
		hello.InputNICs = len(s.info.NICs)
	}
	if s.accepted, err = s.sender.Hello(ctx, hello); err != nil {
		return err
	}
	var cache uint64
	if !hello.Boot {
		cache = min(n.DeltaCache, s.info.MemoryBytes/8)
	}
	return s.sender.Compact(s.accepted, cache)
}

// endWithGeneration ends a session whose generation is no longer the cluster's.
func (s *stream) endWithGeneration() {
	for {
		now, changed := s.current()
		if now == nil || now.Generation != s.initial.Generation {
			s.end(fmt.Errorf("generation %d of %s has ended", s.initial.Generation, s.initial.Domain))
			return
		}
		select {
		case <-s.ctx.Done():
			return
		case <-changed:
		}
	}
}

// endWithQEMU ends a session at once when QEMU has died; QEMU's monitor may take longer to notice.
func (s *stream) endWithQEMU() {
	select {
	case <-s.ctx.Done():
	case <-s.exited():
		if !s.left(s.qemu) { // else there may be something left to commit
			s.end(protocol.ErrDied)
		}
	}
}

// HandOver asks the cluster until it answers, while the guest is paused.
func (s *stream) HandOver(c core.Command) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), handOverTimeout)
	defer cancel()
	err := s.node.Tell(ctx, c)
	if err != nil {
		s.log.Warn("handover failed; the guest keeps running here", "err", err)
	}
	return err
}

// Hangs says that QEMU may be in its session still.
func (s *stream) Hangs() bool {
	return s.machine.mayBeInCOLO
}

// Close hangs up, and waits for all that the session has begun.
func (s *stream) Close() {
	s.end(nil)
	s.endTurn()
	if s.sender != nil {
		s.sender.Close()
	}
	s.watches.Wait()
	s.vcpus.close()
	s.network.taps = nil
	s.stats.session(false)
}
