package copymodel

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/faultfs"
)

// here is the name of the host under test.
const here = "here"

// ownersDir has the user's own images. It is in the private tmpfs of faultfs.FS.Attach, and has no faults.
const ownersDir = "/mnt/images"

// volatileDir has them instead if they are to lose what is unflushed. It is on the pool's file system.
func (m machine) volatileDir() string { return m.disk.Second.Dir() + "/images" }

// machine is what all plans share, because it is slow to set up.
type machine struct {
	disk    *faultfs.FS    // disk_dir and the pool
	scratch *faultfs.Tmpfs // all other directories
	libvirt *virt.Host
	tls     certificates

	// onFault, if set, sees what each fault has left. fired is false if the step has made too few system calls for it.
	onFault func(w *world, g *guest, fired bool)
}

var sharedMachine = sync.OnceValues(func() (m machine, err error) {
	// One processor makes the goroutines' order more repeatable, and saves the time for waking up threads.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	var errs [4]error
	m.libvirt, errs[0] = virt.Open(context.Background(), "test:///default")
	m.scratch, errs[1] = faultfs.NewTmpfs()
	m.disk, errs[2] = faultfs.New()
	m.tls, errs[3] = newCertificates()
	if err := errors.Join(errs[:]...); err != nil {
		return m, err
	}
	if err := m.disk.Attach(); err != nil {
		return m, err
	}
	m.libvirt.Images.Own, m.libvirt.Log = m.disk.Dir(), slog.New(slog.DiscardHandler)
	return m, m.definePool()
})

func machineFor(t *testing.T) machine {
	check.NeedRoot(t)
	m, err := sharedMachine()
	check.Must(t, err)
	return m
}

// world is the state of one plan. Only the test's goroutine uses it.
type world struct {
	machine
	log      *slog.Logger
	managers *managers
	daemon   *daemon
	guests   []*guest
	capacity int64 // bytes
	boots    int
	verified map[string]bool // the copies whose content was right, by their description and the versions of their files

	full      bool // another program has taken all free space
	poolFull  bool // or only that of the pool
	unmounted bool // the pool
	harmed    bool // a fault may have destroyed data in this or an earlier step

	// These describe the current step.
	fault    fault
	armed    bool
	struck   bool // the fault has happened
	before   listing
	sizes    [places]int64 // of the file systems when the action had ended, which is less than capacity if one was filled
	failures []failure
}

// violation is the value of the panic that ends a plan.
type violation struct{ error }

func failf(format string, args ...any) { panic(violation{fmt.Errorf(format, args...)}) }

func must(err error) {
	if err != nil {
		failf("unexpected error: %w", err)
	}
}

// run returns the first violation of a plan.
func (m machine) run(t *testing.T, p plan, log slog.Handler) (err error) {
	synctest.Test(t, func(t *testing.T) {
		go m.runFileClock(t.Context())
		w := &world{machine: m, log: slog.New(log), managers: newManagers(), capacity: int64(p.capacity) << 10}
		w.verified = map[string]bool{}
		position := "the start"
		defer func() {
			switch cause := recover().(type) {
			case nil:
			case violation:
				err = fmt.Errorf("at %s: %w", position, cause)
			default:
				err = fmt.Errorf("at %s: panic: %v\n%s", position, cause, debug.Stack())
			}
			err = errors.Join(err, w.close())
		}()

		w.start(p)
		for i, s := range p.steps {
			position = fmt.Sprintf("step %d, %v", i+1, s)
			w.take(s)
		}
		position = "the recovery"
		w.checkRecovery()
	})
	return err
}

// runFileClock advances the clock of the file systems while the daemon waits. A write whose modification time lags by
// several seconds would look like a rollback.
func (m machine) runFileClock(ctx context.Context) {
	ticks := time.Tick(time.Second + time.Microsecond) // The daemon's timers fire at whole milliseconds.
	for {
		select {
		case now := <-ticks:
			m.disk.SetClock(now)
		case <-ctx.Done():
			return
		}
	}
}

func (w *world) start(p plan) {
	w.resize()
	must(durable.MkdirAll(w.poolDir(), 0o711))
	w.stopDomains()
	for i, disks := range p.guests {
		g := newGuest(i, disks)
		if p.pooled != nil {
			g.pooled = p.pooled[i]
		}
		w.guests = append(w.guests, g)
		w.managers.protect(g)
	}
	w.boot()
}

func (w *world) close() error {
	w.disk.Kill()
	w.stopDaemon()
	w.setMounted(true)
	time.Sleep(reportTime) // A paused merge ends when it next wakes up.
	return errors.Join(w.disk.Reset(), w.scratch.Clear(), os.RemoveAll(ownersDir))
}

// take runs a step and its fault, and checks the result.
func (w *world) take(s step) {
	w.log.Info("STEP " + s.String())
	g := w.guests[s.guest]
	w.fault, w.armed, w.struck, w.failures = s.fault, false, false, nil
	for _, g := range w.guests {
		p := w.managers.of(g)
		g.handover = g.handover && s.fault.kind == ""
		g.lastLink, g.wasSyncing = g.link, g.has(syncing, seeding)
		if g.has(protecting) {
			g.link.listed = true
		}
		g.redundant = p.Primary == here || p.Phase == core.Protected && p.Backup != here
	}

	w.sleep(time.Millisecond)
	synctest.Wait()
	if !s.fault.late {
		w.arm()
	}

	actions[s.action](w, g, s.n, s.m)
	w.settle()
	w.measure()
	fired := w.disk.Fired()
	w.endFault(g)
	w.stopMerge(g)
	if w.onFault != nil && s.fault.kind != "" {
		w.onFault(w, g, fired)
	}
	w.finishMerge(g)
	w.finishReclaim(g)
	w.finishReboot(g)
	w.finishFailover(g)
	w.check()
}

// settle returns when the host has done everything that it can do without time passing.
func (w *world) settle() {
	synctest.Wait()
	w.managers.announce()
	synctest.Wait()
}

func (w *world) sleep(d time.Duration) {
	time.Sleep(d)
	w.disk.SetClock(time.Now())
}

// pass lets time pass. Whatever reads the cluster's state sleeps until the end, which saves the janitors' rounds.
func (w *world) pass(d time.Duration) {
	w.settle()
	resume := w.managers.pause()
	w.sleep(d)
	resume()
	synctest.Wait()
	for _, g := range w.guests {
		if l := g.link; g.has(seeding) {
			l.silent += d
		}
	}
}
