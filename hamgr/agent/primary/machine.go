package primary

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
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
	job   *Job
	adopt bool
	qemu  *detector.Process // of the last session; nil: there was none, or the process is not known
	stuck bool              // that QEMU may still be in its session, and its guest may stand still

	panics chan struct{} // to a session that waits for it: the guest's kernel has just panicked

	mu   sync.Mutex // guards fate
	fate fate
}

// fate is what has happened to the guest since it was started here, as far as it says how a run ended.
type fate struct {
	end     domain.End // of the last run, by libvirt's events; EndNone: nothing was heard
	reason  string     // of an end by request, in libvirt's words
	panic   time.Time  // when the guest's kernel panicked last
	reset   time.Time  // when the guest was reset last
	leaving time.Time  // when it was last asked to shut down, to be booted elsewhere; zero: it was not
}

func (m *machine) known() fate {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fate
}

func (m *machine) note(change func(*fate)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.fate)
}

// State says what is known of the copy. A QEMU that lives is a guest that lives, whatever libvirtd
// does at the moment. One that was killed did not end by request: the kernel knows that at once, as
// libvirt ends a QEMU by asking it. How any other QEMU ended, libvirt knows a moment later.
func (m *machine) State(ending bool) protocol.Guest {
	g := m.look(ending)
	if o := m.job.Order(); g == protocol.Ended && o != nil && m.known().wasRebooting() && m.MayStart() && m.Start(*o) == nil {
		return protocol.Running
	}
	return g
}

func (m *machine) look(ending bool) protocol.Guest {
	ctx, cancel := context.WithTimeout(m.job.ctx, endTimeout)
	defer cancel()
	if ending && exitsWithin(ctx, m.qemu, exitTimeout) && m.qemu.Killed() && !m.known().panicked() {
		return protocol.Crashed
	}
	for ctx.Err() == nil {
		if m.qemu != nil && !m.qemu.HasEnded() {
			return protocol.Running
		}
		info, err := m.job.node.Libvirt.Inspect(ctx, m.job.domain) // QEMU may hang
		switch {
		case errors.Is(err, domain.ErrNoDomain): // it had no definition, so only the event tells
			f := m.known()
			return f.meant(howEnded(f.lastEnd(), m.qemu))
		case err == nil && (info.Running() || m.qemu == nil && info.Lives()): // it was started again meanwhile
			m.note(func(f *fate) { f.end = domain.EndNone })
			return protocol.Running
		case err == nil && info.End == domain.EndCrash && m.known().panicked():
			return protocol.Panicked
		case err == nil && info.End != domain.EndNone:
			m.note(func(f *fate) { f.reason = info.Reason })
			return m.known().meant(howEnded(info.End, m.qemu))
		}
		_ = node.Sleep(ctx, endPoll)
	}
	if m.qemu == nil || m.job.ctx.Err() != nil {
		return protocol.Unknown
	}
	return protocol.Crashed
}

// howEnded is libvirt's account of a run, unless QEMU's exit status knows better: libvirt calls an
// end a crash when it has missed QEMU's last message, as QEMU may reset the monitor when it exits.
func howEnded(e domain.End, qemu *detector.Process) protocol.Guest {
	switch {
	case e == domain.EndByRequest, e == domain.EndCrash && qemu != nil && qemu.Orderly():
		return protocol.Ended
	case e == domain.EndPanic:
		return protocol.Panicked
	}
	return protocol.Crashed
}

func (f fate) lastEnd() domain.End {
	switch {
	case f.end != domain.EndNone && f.end != domain.EndCrash:
		return f.end
	case f.panicked():
		return domain.EndPanic
	}
	return domain.EndCrash
}

// endings are in words for people, by libvirt's.
var endings = map[string]string{
	string(domain.SavedAway): "the guest was saved; protect it again when it runs again",
	string(domain.MovedAway): "the guest was migrated to another host; protect it there again",
}

// explain says how a guest ended whose protection is to end with it, as far as libvirt has said so.
func (f fate) explain(c core.Command) core.Command {
	if text := endings[f.reason]; c.Kind == core.Unprotect && text != "" {
		c.Cause = text
	}
	return c
}

const (
	// actsWithin is how soon libvirt does what on_crash says.
	actsWithin = 500 * time.Millisecond
	// letsRunWithin is how soon libvirt lets a guest run that it has reset.
	letsRunWithin = 100 * time.Millisecond
	// killsWithin is how soon it has ended a guest whose kernel has panicked, or that QEMU did not let run after a reset.
	killsWithin = 3 * time.Second
)

// panicked says that the guest's kernel gave up. It is forgotten when the guest boots again: not at once, as a kernel may reset the guest by
// itself while libvirt ends it.
func (f fate) panicked() bool {
	return !f.panic.IsZero() && (f.panic.After(f.reset) || time.Since(f.reset) < killsWithin)
}

// reboots says that libvirt may be about to let the guest boot again, after a panic or virsh reboot. QEMU refuses that in the middle of a
// checkpoint, and libvirt then ends the guest. wasRebooting says that this has happened.
func (f fate) reboots() bool {
	return time.Since(f.panic) < actsWithin || time.Since(f.reset) < letsRunWithin
}

func (f fate) wasRebooting() bool {
	return time.Since(f.reset) < killsWithin && (f.reason == string(domain.ShutDown) || f.reason == "shut down")
}

// Event takes what libvirt says of the guest. It returns at once. A session notices the end of its
// guest by itself; of a guest that runs alone, the cluster is told here.
func (j *Job) Event(e domain.Event) {
	m := &j.machine
	switch {
	case e.Kind == domain.Panicked:
		m.note(func(f *fate) { f.panic = time.Now() })
		tell(m.panics)
	case e.Kind == domain.Reset:
		m.note(func(f *fate) {
			if f.panic.After(f.reset) {
				e.Detail = "the guest's kernel panicked, and the guest was reset"
			}
			f.reset = time.Now()
		})
	case e.End != domain.EndNone:
		m.note(func(f *fate) { f.end, f.reason = e.End, string(e.Kind) })
	}
	o, f := j.Order(), m.known()
	switch {
	case o == nil || o.Primary != j.node.Name:
	case (e.Kind == domain.Watchdog || e.Kind == domain.Reset) && e.Detail != "":
		j.Tell(core.Command{Kind: core.Trouble, Domain: o.Domain, Generation: o.Generation, Cause: e.Detail})
	case e.End != domain.EndNone && o.Phase == core.Solo:
		j.Tell(protocol.AfterSession(*o, f.meant(howEnded(f.lastEnd(), nil)), e.Detail))
	}
}

// Alone notes that the guest runs here without a replica.
func (m *machine) Alone(o core.Protection) {
	m.job.input.stopLate()
	m.job.node.Notes.Alone(o)
}

// Ran says that the guest has run here from the disks of a replica.
func (m *machine) Ran(o core.Protection) bool { return o.Disks && m.job.node.RestoredDisks(o) != "" }

// MayStart says that this host has a lease.
func (m *machine) MayStart() bool { return time.Now().Before(m.job.node.LeaseOf(m.job.domain)) }

// Started is the generation under which the lost guest was started here last.
func (m *machine) Started() uint64 { return m.job.started.Load() }

// Start starts a lost guest and puts the gate before it, as it may be started elsewhere once this
// host is not heard any more.
func (m *machine) Start(o core.Protection) error {
	j := m.job
	ctx, cancel := context.WithTimeout(j.ctx, startTimeout)
	defer cancel()
	j.network.Cut() // what is left of its former life
	j.network.taps = nil
	j.input.stopLate()
	m.note(func(f *fate) { *f = fate{} })
	j.log.Warn("starting a lost guest from its definition", "generation", o.Generation)
	j.started.Store(o.Generation)
	if o.Phase == core.Protected { // its output was held, and the cluster counts on that
		j.silence(core.Command{Generation: o.Generation, CannotEmit: true})
		m.awaitOver(ctx)
	}
	j.node.Notes.Alone(o)
	if err := m.start(ctx, o); err != nil && (o.Mode != core.ModeRestart || m.State(false) != protocol.Running) { // libvirt may have been about to start it for an earlier hamgr
		j.log.Warn("the guest does not start", "err", err)
		return err
	}
	if err := j.network.Gate(); err != nil {
		return errors.Join(err, j.node.Libvirt.Destroy(ctx, j.domain))
	}
	return nil
}

// awaitOver returns when libvirt has noticed that the guest's QEMU has ended.
func (m *machine) awaitOver(ctx context.Context) {
	for ctx.Err() == nil {
		if info, err := m.job.node.Libvirt.Inspect(ctx, m.job.domain); errors.Is(err, domain.ErrNoDomain) || err == nil && info.End != domain.EndNone {
			return
		}
		_ = node.Sleep(ctx, endPoll)
	}
}

// start takes a guest with disks from the definition that its host has: that names the disks which it
// had last. The cluster keeps a definition only of guests that may be started on any host.
func (m *machine) start(ctx context.Context, o core.Protection) error {
	if o.Disks || o.OnLoss != core.OnLossRestart {
		if err := m.useNewestDisks(ctx, o); err != nil {
			m.job.log.Warn("the guest's definition may name older disks than its newest", "err", err)
		}
		return m.job.node.Libvirt.StartDefined(ctx, o.Domain, m.job.node.RestoredDisks(o))
	}
	return m.job.node.Libvirt.Start(ctx, m.job.node.Cluster.State().Definitions[o.Domain])
}

// useNewestDisks corrects a definition that somebody has written since the guest ran here.
func (m *machine) useNewestDisks(ctx context.Context, o core.Protection) error {
	host := m.job.node.Libvirt
	g, err := host.LookAtDisks(ctx, o.Domain, domain.LastRun{Host: o.Primary, UUID: o.UUID, Generation: o.Generation}, m.job.node.Name, false)
	if err != nil || g.Running || g.Problem() == "" {
		return err
	}
	m.job.log.Warn("the guest is started from its newest disks, which its definition did not name", "definition", g.Problem())
	return host.UseNewest(ctx, g)
}

// End cuts the output of a copy whose guest another node owns, and ends the copy. The network may still
// send here what is for the guest: copies of that go to the backup until the network knows better.
func (m *machine) End() {
	j := m.job
	j.log.Warn("ending this copy: another node owns the guest")
	j.network.Cut()
	m.awaitRestore()
	info, err := j.node.Libvirt.Inspect(j.ctx, j.domain) // QEMU may hang
	if isOver(info, err) {
		return
	}
	taps := node.Taps(info.NICs)
	if err := input.Cut(taps); err != nil {
		j.log.Warn("the copy that is being ended may still receive packets", "err", err)
	}
	if err := bufferqdisc.Drop(taps); err != nil {
		j.log.Error("what an earlier process held for this copy is still held", "err", err)
	}
	if err := j.node.Libvirt.Destroy(j.ctx, j.domain); err != nil {
		j.log.Error("this copy could not be ended; its output stays cut", "err", err)
	}
}

// isOver says that a copy does not run any more, by libvirt's account. A guest that sleeps would
// wake up, and one that has panicked may be reset.
func isOver(info domain.Info, err error) bool {
	return errors.Is(err, domain.ErrNoDomain) || err == nil && !info.Lives()
}

// announced is how long after the guest's restore the network has had the third announcement of its
// new place (hostnet.Announce).
const announced = 250 * time.Millisecond

// awaitRestore waits, no longer than copies are made, until the guest runs elsewhere and the network
// knows it, and ends the copies.
func (m *machine) awaitRestore() {
	j := m.job
	if j.input.late == nil {
		return
	}
	defer j.input.stopLate()
	ctx, cancel := context.WithTimeout(j.ctx, lateLimit)
	defer cancel()
	changed, stop := j.node.Cluster.Watch()
	defer stop()
	for j.node.Cluster.State().Protections[j.domain].Phase == core.Recovering {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
	_ = node.Sleep(ctx, announced)
}

// freeQEMU takes QEMU out of the last session if it did not leave that when the session ended,
// because it hung. Should it go on, its guest would stand still for good (invariant I6). It tries
// until ctx ends, or once when the guest does not sleep.
func (m *machine) freeQEMU(ctx context.Context, once bool) {
	for {
		pause, err := node.Pause, m.freeOnce(ctx)
		if errors.Is(err, colo.ErrStays) {
			pause = asleepEvery
		} else if err == nil || once {
			return
		}
		if node.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// freeOnce returns no error when nothing is left to do.
func (m *machine) freeOnce(ctx context.Context) error {
	if !m.stuck {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, FreeTimeout)
	defer cancel()
	err := Free(ctx, m.job.node.Libvirt, m.job.domain)
	switch {
	case errors.Is(err, colo.ErrStays):
		return err
	case err != nil && m.qemu != nil && !m.qemu.HasEnded():
		m.job.log.Warn("QEMU still does not leave its session", "err", err)
		return err
	}
	m.stuck = false
	return nil
}

// Free takes a guest's QEMU out of a session whose hamgr is gone, so that the guest runs on.
func Free(ctx context.Context, host *domain.Host, name string) error {
	still, _ := host.StandsStill(ctx, name)
	still = still && domain.PauseReason(name) != domain.Asleep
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

// exited is closed when the QEMU of the session has ended; nil: that is not known.
func (m *machine) exited() <-chan struct{} {
	if m.qemu == nil {
		return nil
	}
	return m.qemu.Ended()
}

// close is the end of the job.
func (m *machine) close() {
	if m.job.ctx.Err() == nil {
		m.freeQEMU(m.job.ctx, true)
	}
	m.job.input.stopLate()
	m.forgetQEMU()
}

// exitsWithin waits for a process's end. libvirt takes its time over a QEMU that is gone.
func exitsWithin(ctx context.Context, qemu *detector.Process, limit time.Duration) bool {
	if qemu == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-qemu.Ended():
		return true
	case <-ctx.Done():
		return false
	}
}
