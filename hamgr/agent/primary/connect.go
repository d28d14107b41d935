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
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
	"libvirt.org/go/libvirtxml"
)

// This file starts and stops a session: one connection to the backup host, from the initial sync to the last
// checkpoint. A stream runs one session at a time.

// checkpoints is the part of *colo.Session that the stream uses. Tests replace it.
type checkpoints interface {
	Ready() error
	SetQuiet(quiet bool)
	WaitRequest(ctx context.Context) error
	CaptureEarly(ctx context.Context, stopped, saved func() error, sink colo.Sink) ([]byte, error)
	Resume() error
	Disarm(ctx context.Context) error
}

// Connect starts a session that replicates memory and disks. It returns once the backup host has a standby.
func (s *stream) Connect(o core.Protection) error {
	if err := s.connect(o, guestxml.Problems); err != nil {
		return err
	}
	s.memory, s.confirm = s.info.MemoryBytes, s.releaseDeadline
	s.watches.Go(s.endWithPanic)
	s.watches.Go(s.tellChanges)
	return nil
}

// open resets the stream's state for a new session, and shares the session with the network, the input and the disks.
func (s *stream) open(o core.Protection) {
	s.stats.session(true)
	s.session = &session{initial: o}
	s.ctx, s.end = context.WithCancelCause(s.lifetime)
	s.progress = progress{checkpoint: wire.NewCheckpoint(), suspended: o.Suspended, seen: s.Order()}
	s.network.session, s.input.session, s.disks.session = s.session, s.session, s.session
}

// connect does what all modes need to start a session: it checks the guest, finds its disks and taps, and connects to
// the backup host. problems returns the reasons why the session's mode cannot protect a guest.
func (s *stream) connect(o core.Protection, problems func(*libvirtxml.Domain) []string) error {
	s.open(o)
	s.watches.Go(s.endWithGeneration)
	if err := wait.Sleep(s.ctx, time.Until(s.notBefore)); err != nil {
		return s.rootCause(err)
	}
	var err error
	s.info, err = s.node.Libvirt.Lookup(s.ctx, o.Domain)
	if err != nil {
		return s.rootCause(err)
	}
	if err := s.checkGuest(o, problems(s.info.Domain)); err != nil {
		return err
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
	s.reportSize(o)
	if o.Mode == core.ModeRestart { // Without checkpoints, UEFI variables and TPM state are replicated as disks.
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

// checkGuest returns an error if the guest cannot be replicated as it is now. It may have changed since it was
// protected. problems are those that were found in its definition.
func (s *stream) checkGuest(o core.Protection, problems []string) error {
	if len(problems) > 0 {
		return fmt.Errorf("%s cannot be protected in its current state: %s", o.Domain, strings.Join(problems, "; "))
	}
	if o.Mode != core.ModeRestart && !guestxml.HasPlainMemory(s.info.Domain) {
		if err := s.node.Cluster.State().Nodes[o.Backup].CheckSpecialMemory(); err != nil {
			return fmt.Errorf("backup host %s: %w", o.Backup, err)
		}
	}
	last := domainimage.LastRun{Host: o.Primary, UUID: o.UUID, Generation: o.Generation}
	disks, err := domainimage.CheckNewest(s.ctx, s.node.Libvirt, o.Domain, last, s.node.Name, false)
	if err == nil && disks.RunsOlder() { // A replica of these disks would replace the newest copy.
		return fmt.Errorf("%s would use outdated disks: %s; %s, "+
			"or run hamgr unprotect and then hamgr protect --lose-newer-writes",
			o.Domain, disks.Problem(), disks.Advice())
	}
	return nil
}

// reportSize updates the guest's memory and disks in the cluster state, if they have changed.
func (s *stream) reportSize(o core.Protection) {
	state := s.node.Cluster.State()
	now := core.Order{Memory: s.info.MemoryBytes, Disks: len(s.volumes) > 0}
	now.HugePages = state.AsHugePages(preflight.HugePagesOf(s.info.Domain))
	if (now.Memory != o.Memory || now.Disks != o.Disks || now.HugePages != o.HugePages) && state.Knows(core.Resized) {
		s.report.Tell(core.Command{
			Kind: core.Resized, Domain: o.Domain, Generation: o.Generation, Protection: &core.Protection{Order: now},
		})
	}
}

// findDisks sets s.volumes to the guest's writable disks. It first puts an overlay on each disk on shared storage, so
// that the backup host needs only a copy of the overlay.
func (s *stream) findDisks() (err error) {
	host, o := s.node.Libvirt, s.initial
	s.volumes, err = domainimage.Disks(s.ctx, host, s.info)
	if err != nil || o.CopyShared || !slices.ContainsFunc(s.volumes, domainimage.Disk.TakesOverlay) {
		return err
	}
	dir := filepath.Join(s.node.DisksOf(o.Domain, o.UUID), strconv.FormatUint(o.Generation, 10))
	if err := domainimage.CreateOverlays(s.ctx, host, o.Domain, dir, s.volumes); err != nil {
		return err
	}
	s.info, err = host.Lookup(s.ctx, o.Domain)
	if err == nil {
		s.volumes, err = domainimage.Disks(s.ctx, host, s.info)
	}
	return err
}

// awaitTurn waits for one of this host's limited slots for initial syncs.
func (s *stream) awaitTurn() error {
	select {
	case s.node.Copies <- struct{}{}:
		s.hasTurn = true
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

// endTurn releases the slot of awaitTurn, if the stream holds one.
func (s *stream) endTurn() {
	if s.hasTurn {
		s.hasTurn = false
		<-s.node.Copies
	}
}

// dial connects to the backup host, and waits until it has accepted the session.
func (s *stream) dial() (err error) {
	n := s.node
	state := n.Cluster.State()
	s.conn, err = n.Endpoint.Dial(s.ctx, transport.Checkpoint, state.Nodes[s.initial.Backup].Addr)
	if err != nil {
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
	s.accepted, err = s.sender.Hello(ctx, hello)
	if err != nil {
		return err
	}
	var cache uint64
	if !hello.Boot {
		cache = min(n.DeltaCache, s.info.MemoryBytes/8)
	}
	return s.sender.Compact(s.accepted, cache)
}

// endWithGeneration ends the session when the cluster moves on to another generation.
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

// endWithQEMU ends the session as soon as QEMU dies. Waiting for an error from its monitor could take longer.
func (s *stream) endWithQEMU() {
	select {
	case <-s.ctx.Done():
	case <-s.exited():
		if !s.left(s.qemu) { // After an orderly exit, the last writes may still have to be committed.
			s.end(protocol.ErrDied)
		}
	}
}

// HandOver proposes a planned move while the guest is paused, and retries for up to handOverTimeout.
func (s *stream) HandOver(c core.Command) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), handOverTimeout)
	defer cancel()
	c.KeepsDisks = s.disks.keepsDisks()
	err := s.node.Tell(ctx, c)
	if err != nil {
		s.log.Warn("handover failed; the guest keeps running here", "err", err)
	}
	return err
}

// Hangs reports whether QEMU may still be in COLO mode after the session has ended.
func (s *stream) Hangs() bool {
	return s.machine.mayBeInCOLO
}

// Close disconnects from the backup host, and waits for the session's goroutines.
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
