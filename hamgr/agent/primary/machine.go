package primary

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	domainimage "github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/qmp/migration"
)

const (
	// endTimeout bounds the wait for libvirt's account of how a QEMU that is gone ended.
	endTimeout = 5 * time.Second
	endPoll    = 5 * time.Millisecond
	// exitTimeout bounds the wait for the end of a process that has closed its sockets.
	exitTimeout = time.Second
	// startTimeout bounds libvirt's start of a lost guest.
	startTimeout = 30 * time.Second
	// FreeTimeout bounds one attempt to take a QEMU out of a session that is over.
	FreeTimeout = 10 * time.Second
)

// machine is the guest's copy on this host (protocol.Machine).
type machine struct {
	*guest
	network *network
	input   *inputCopies

	qemu        *detector.Process // of the last session; nil: there was none, or the process is not known
	mayBeInCOLO bool              // that QEMU may still be in its session, with its guest paused
}

// State says what is known of the copy. A QEMU that lives is a guest that lives, whatever libvirtd
// does at the moment. One that was killed did not end by request: the kernel knows that at once, as
// libvirt ends a QEMU by asking it. How any other QEMU ended, libvirt knows a moment later.
func (m *machine) State(ending bool) protocol.Guest {
	g := m.look(ending)
	rebootFailed := g == protocol.Ended && m.fate.known().wasRebooting()
	if o := m.Order(); rebootFailed && o != nil && m.MayStart() && m.Start(*o) == nil {
		return protocol.Running
	}
	return g
}

func (m *machine) look(ending bool) protocol.Guest {
	ctx, cancel := context.WithTimeout(m.lifetime, endTimeout)
	defer cancel()
	if ending && exitsWithin(ctx, m.qemu, exitTimeout) && m.qemu.Killed() && !m.fate.known().panicked() {
		return protocol.Crashed
	}
	for ctx.Err() == nil {
		if m.qemu != nil && !m.qemu.HasEnded() {
			return protocol.Running
		}
		info, err := m.node.Libvirt.Inspect(ctx, m.domain) // QEMU may hang
		switch {
		case errors.Is(err, virt.ErrNoDomain): // it had no definition, so only the event tells
			f := m.fate.known()
			return f.meant(howEnded(f.lastEnd(), m.qemu))
		case err == nil && (info.Running() || m.qemu == nil && info.Lives()): // it was started again meanwhile
			m.fate.note(func(f *fate) { f.end = virt.EndNone })
			return protocol.Running
		case err == nil && info.End == virt.EndCrash && m.fate.known().panicked():
			return protocol.Panicked
		case err == nil && info.End != virt.EndNone:
			m.fate.note(func(f *fate) { f.reason = info.Reason })
			return m.fate.known().meant(howEnded(info.End, m.qemu))
		}
		_ = wait.Sleep(ctx, endPoll)
	}
	if m.qemu == nil || m.lifetime.Err() != nil {
		return protocol.Unknown
	}
	return protocol.Crashed
}

func (m *machine) Alone(o core.Protection) {
	m.input.stopLate()
	m.node.Notes.Alone(o)
}

// Ran errs on the side of true, which keeps the guest from going back to older disks.
func (m *machine) Ran(o core.Protection) bool {
	dir, err := m.node.RestoredDisks(o)
	return o.Disks && (dir != "" || err != nil)
}

func (m *machine) MayStart() bool { return time.Now().Before(m.node.LeaseOf(m.domain)) }

func (m *machine) Started() uint64 { return m.started.Load() }

// Start starts a lost guest and puts the gate before it, as it may be started elsewhere once this
// host is not heard any more.
func (m *machine) Start(o core.Protection) error {
	ctx, cancel := context.WithTimeout(m.lifetime, startTimeout)
	defer cancel()
	m.network.Cut() // what is left of its former life
	m.network.taps = nil
	m.input.stopLate()
	m.fate.note(func(f *fate) { *f = fate{} })
	m.log.Warn("starting a lost guest from its definition", "generation", o.Generation)
	m.started.Store(o.Generation)
	if o.Phase == core.Protected { // its output was buffered, and the cluster counts on that
		m.network.silence(o.Generation)
		m.awaitOver(ctx)
	}
	m.node.Notes.Alone(o)
	if err := m.start(ctx, o); err != nil && (o.Mode != core.ModeRestart || m.State(false) != protocol.Running) { // libvirt may have been about to start it for an earlier hamgr
		m.log.Warn("the guest failed to start", "err", err)
		return err
	}
	if err := m.network.Gate(); err != nil {
		return errors.Join(err, m.node.Libvirt.Destroy(ctx, m.domain))
	}
	if m.booted.Store(true); o.Starting {
		TrackWrites(ctx, m.node, o)
	}
	return nil
}

// awaitOver returns when libvirt has noticed that the guest's QEMU has ended.
func (m *machine) awaitOver(ctx context.Context) {
	for ctx.Err() == nil {
		if info, err := m.node.Libvirt.Inspect(ctx, m.domain); errors.Is(err, virt.ErrNoDomain) || err == nil && info.End != virt.EndNone {
			return
		}
		_ = wait.Sleep(ctx, endPoll)
	}
}

// start takes a guest with disks from the definition that its host has: that names the disks which it
// had last. The cluster keeps a definition only of guests that may be started on any host.
func (m *machine) start(ctx context.Context, o core.Protection) error {
	if o.Disks || o.Starting || o.OnLoss != core.OnLossRestart {
		if err := m.useNewestDisks(ctx, o); err != nil {
			m.log.Warn("the guest's definition may point to outdated disks", "err", err)
		}
		restored, err := m.node.RestoredDisks(o)
		if err != nil {
			return err
		}
		return definition.StartDefined(ctx, m.node.Libvirt, o.Domain, restored)
	}
	xml, err := m.node.Endpoint.Identity.Unseal(o.Domain, m.node.Cluster.State().Definitions[o.Domain])
	if err != nil {
		return err
	}
	return definition.Start(ctx, m.node.Libvirt, xml)
}

// useNewestDisks corrects a definition that somebody has written since the guest ran here.
func (m *machine) useNewestDisks(ctx context.Context, o core.Protection) error {
	host := m.node.Libvirt
	g, err := domainimage.CheckNewest(ctx, host, o.Domain, domainimage.LastRun{Host: o.Primary, UUID: o.UUID, Generation: o.Generation}, m.node.Name, false)
	if err != nil || g.Running || g.Problem() == "" {
		return err
	}
	m.log.Warn("starting the guest from its newest disks instead of those in its definition", "definition", g.Problem())
	return domainimage.UseNewest(ctx, host, g)
}

// End cuts the output of a copy whose guest another node owns, and ends the copy. The network may still
// send here what is for the guest: copies of that go to the backup until the network knows better.
func (m *machine) End() {
	m.log.Warn("stopping this copy: another host owns the guest")
	m.network.Cut()
	m.awaitRestore()
	info, err := m.node.Libvirt.Inspect(m.lifetime, m.domain) // QEMU may hang
	if isOver(info, err) {
		return
	}
	taps := node.Taps(info.NICs)
	if err := input.Cut(taps); err != nil {
		m.log.Warn("the copy that is being stopped may still receive packets", "err", err)
	}
	if err := bufferqdisc.Drop(taps); err != nil {
		m.log.Error("could not drop the packets that an earlier hamgr process buffered for this copy", "err", err)
	}
	if err := m.node.Libvirt.Destroy(m.lifetime, m.domain); err != nil {
		m.log.Error("could not stop this copy; it stays isolated", "err", err)
	}
}

// isOver says that a copy does not run any more, by libvirt's account. A guest that sleeps would
// wake up, and one that has panicked may be reset.
func isOver(info virt.Info, err error) bool {
	return errors.Is(err, virt.ErrNoDomain) || err == nil && !info.Lives()
}

// announced is how long after the guest's restore the network has had the third announcement of its
// new place (hostnet.Announce).
const announced = 250 * time.Millisecond

// awaitRestore waits, no longer than copies are made, until the guest runs elsewhere and the network
// knows it, and ends the copies.
func (m *machine) awaitRestore() {
	if m.input.late == nil {
		return
	}
	defer m.input.stopLate()
	ctx, cancel := context.WithTimeout(m.lifetime, lateLimit)
	defer cancel()
	changed, stop := m.node.Cluster.Watch()
	defer stop()
	for m.node.Cluster.State().Protections[m.domain].Phase == core.Recovering {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
	_ = wait.Sleep(ctx, announced)
}

// freeQEMU takes QEMU out of the last session if it did not leave that when the session ended,
// because it hung. Should it go on, its guest would stay paused for good (invariant I6). It tries
// until ctx ends, or once when the guest does not sleep.
func (m *machine) freeQEMU(ctx context.Context, once bool) {
	for {
		pause, err := node.Pause, m.freeOnce(ctx)
		if errors.Is(err, colo.ErrStays) {
			pause = asleepEvery
		} else if err == nil || once {
			return
		}
		if wait.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// freeOnce returns no error when nothing is left to do.
func (m *machine) freeOnce(ctx context.Context) error {
	if !m.mayBeInCOLO {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, FreeTimeout)
	defer cancel()
	err := Free(ctx, m.node.Libvirt, m.domain)
	switch {
	case errors.Is(err, colo.ErrStays):
		return err
	case err != nil && m.qemu != nil && !m.qemu.HasEnded():
		m.log.Warn("QEMU has still not left its replication session", "err", err)
		return err
	}
	m.mayBeInCOLO = false
	return nil
}

// Free takes a guest's QEMU out of a session whose hamgr is gone, so that the guest runs on.
func Free(ctx context.Context, host *virt.Host, name string) error {
	still, _ := host.IsPaused(ctx, name)
	still = still && virt.PauseReason(name) != virt.PausedBySleep
	err := colo.Recover(ctx, host.Monitor(name))
	if err == nil {
		err = migration.Recover(ctx, host.Monitor(name))
	}
	if err == nil && still {
		err = host.Suspend(ctx, name)
	}
	return err
}

// watchQEMU watches the process of a session until the next session; pid 0: it is not known.
func (m *machine) watchQEMU(pid int) (err error) {
	m.forgetQEMU()
	if pid != 0 {
		m.qemu, err = detector.WatchProcess(pid)
	}
	return err
}

func (m *machine) forgetQEMU() {
	if m.qemu != nil {
		m.qemu.Close()
	}
	m.qemu = nil
}

// close is the end of the job.
func (m *machine) close() {
	if m.lifetime.Err() == nil {
		m.freeQEMU(m.lifetime, true)
	}
	m.input.stopLate()
	m.forgetQEMU()
}
