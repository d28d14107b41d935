package copymodel

import (
	"errors"
	"math"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// actions are what a step can do. Each one first takes the steps that it depends on, and does nothing if it is
// impossible.
var actions = map[string]func(w *world, g *guest, n, m int){
	"write":       func(w *world, g *guest, n, m int) { w.write(g, g.extentAt(n, m), g.nextValue()) },
	"discard":     func(w *world, g *guest, n, m int) { w.write(g, g.extentAt(n, m), 0) },
	"disconnect":  func(w *world, g *guest, _, _ int) { w.disconnect(g) },
	"commit":      (*world).writeAndCommit,
	"sync":        (*world).sync,
	"resync":      (*world).resync,
	"seed":        (*world).seed,
	"move":        (*world).move,
	"reside":      (*world).reside,
	"own":         (*world).own,
	"loseBase":    (*world).loseBase,
	"setAside":    (*world).setAside,
	"reclaim":     (*world).reclaim,
	"reboot":      (*world).reboot,
	"takeName":    (*world).takeName,
	"merge":       (*world).merge,
	"changeBases": (*world).changeBases,
	"moveHere":    (*world).moveHere,
	"stall":       (*world).stall,
	"failover":    (*world).failOver,
	"bootStale":   (*world).bootStale,
	"shutDown":    (*world).shutDown,
	"grow":        (*world).grow,
	"attach":      (*world).attach,
	"detach":      (*world).detach,
	"snapshot":    (*world).snapshot,
	"backUpHost":  (*world).backUpHost,
	"wait":        (*world).wait,
}

func (w *world) runsHere(g *guest) bool { return w.managers.of(g).Primary == here }

func (g *guest) path(target string) string { return storage.ImageIn(g.dir, target) }

// has reports whether the guest has a link with one of the purposes.
func (g *guest) has(purposes ...purpose) bool {
	return g.link != nil && slices.Contains(purposes, g.link.purpose)
}

func (w *world) write(g *guest, e extent, value byte) {
	if w.runsHere(g) {
		w.writeHere(g, e, value)
		return
	}
	g.write(e, value)
	if l := g.link; l != nil {
		l.written += int64(e.to-e.from+2*pageSectors) * sectorSize
	}
	if l := g.link; g.has(seeding) {
		l.unsent = slices.DeleteFunc(g.blocks(), func(b extent) bool {
			return !b.overlaps(e) && !slices.Contains(l.unsent, b)
		})
	} else if l != nil {
		l.states = append(l.states, g.disks)
		w.succeeded(l, l.send(e, true))
	}
}

// writeHere writes to the images of a guest that runs on the host under test. The guest flushes each write.
func (w *world) writeHere(g *guest, e extent, value byte) {
	w.withoutFault(func() {
		file, err := os.OpenFile(g.path(e.target), os.O_RDWR, 0)
		must(err)
		defer file.Close()
		if storage.IsOwnOverlay(file.Name()) {
			if w.full || w.poolFull {
				return
			}
			g.write(e, value)
			g.left = g.disks
			o := overlay{File: file}
			o.write(e, value)
			must(errors.Join(o.err, file.Sync()))
			return
		}
		at, length := int64(e.from)*sectorSize, int64(e.to-e.from)*sectorSize
		if errors.Is(unix.Fallocate(int(file.Fd()), 0, at, length), unix.ENOSPC) {
			return
		}
		g.write(e, value)
		g.left = g.disks
		_, err = file.WriteAt(expand(g.disks[e.target][e.from:e.to]), at)
		must(errors.Join(err, file.Sync()))
	})
}

func (w *world) writeAndCommit(g *guest, n, m int) {
	w.write(g, g.extentAt(n, m), g.nextValue())
	if g.has(protecting) && w.commit(g.link) {
		g.link.written = 0
	}
}

// disconnect ends the guest's link, and tells the cluster.
func (w *world) disconnect(g *guest) {
	g.hangUp()
	if p := w.managers.of(g); p.Backup == here {
		w.managers.goSolo(g)
	} else {
		w.managers.decide(g, core.Command{Kind: core.SeedCancelled, Backup: here})
	}
}

// portion returns how many blocks a step copies. Most steps copy all of them.
func portion(n int) int {
	if n < 44 {
		return math.MaxInt
	}
	return n % 5
}

// sync starts or continues to make the host under test the guest's backup host. If m is high, a second commit follows
// immediately, and so overlaps with the merge.
func (w *world) sync(g *guest, n, m int) {
	if !g.has(syncing) && !w.startSync(g) {
		return
	}
	l := g.link
	if !w.succeeded(l, l.copyBlocks(portion(n))) || len(l.unsent) > 0 || !w.commit(l) {
		return
	}
	_ = w.managers.try(g, core.Command{Kind: core.Synced}) // The host may have given the replica up already.
	if m >= 48 {
		w.write(g, g.extentAt(n, m), g.nextValue())
		if g.link == nil || !w.commit(l) {
			return
		}
	}
	w.settle()
	l.purpose, l.written = protecting, 0
}

func (w *world) startSync(g *guest) bool {
	if w.runsHere(g) && !w.leave(g, true) {
		return false
	}
	g.hangUp()
	w.managers.goSolo(g)
	w.managers.decide(g, core.Command{Kind: core.Assign, Backup: here})
	return w.connect(g, syncing, "")
}

// resync lets the guest write to each disk while it has no replica, and then syncs it.
func (w *world) resync(g *guest, n, m int) {
	w.disconnect(g)
	w.write(g, g.extentAt(m, n), g.nextValue())
	w.write(g, g.extentAt(m+1-m/63*2, m), g.nextValue())
	w.sync(g, n, m)
}

// seed starts or continues a seed on the host under test. If m is odd, a new seed is for a drain of the primary host.
func (w *world) seed(g *guest, n, m int) {
	if !g.has(seeding) && !w.startSeed(g, m%2 == 1) {
		return
	}
	w.sendPass(g.link, portion(n), uint64(g.writes))
}

func (w *world) startSeed(g *guest, drain bool) bool {
	if w.runsHere(g) && !w.leave(g, true) {
		return false
	}
	g.hangUp()
	w.managers.protectElsewhere(g)
	p := w.managers.of(g)
	w.managers.decide(g, core.Command{Kind: core.Seed, Backup: here})
	w.managers.setDrained(p.Primary, drain)
	w.settle()
	return w.connect(g, seeding, p.Backup)
}

// sendPass continues the pass of a seed, which ends when the seed equals the guest's disks.
func (w *world) sendPass(l *link, limit int, epoch uint64) {
	l.silent = 0
	if !w.succeeded(l, l.copyBlocks(limit)) || len(l.unsent) > 0 {
		return
	}
	g, reached := l.guest, wire.Moment{Session: l.hello.Session, Epoch: epoch}
	g.track(reached)
	if w.arm(); w.succeeded(l, l.end(epoch)) {
		l.seeded = true
		_ = w.managers.try(g, core.Command{Kind: core.Seeded, Backup: here}) // The host may have cancelled the seed.
	}
}

// failOver makes the host under test the guest's primary. The result is left to finishFailover.
func (w *world) failOver(g *guest, _, _ int) {
	if w.managers.countsOnReplica(g) {
		g.hangUp()
		w.orderBoot(g, core.Command{Kind: core.FailOver, CannotEmit: true})
	}
}

// bootStale lets the guest's primary fail for good, and boots the guest from its stale replica as an operator would.
func (w *world) bootStale(g *guest, _, _ int) {
	if p := w.managers.of(g); w.runsHere(g) || p.Phase == core.Protected && p.Backup != here {
		return
	}
	w.disconnect(g)
	// An operator may also accept a copy that another program has changed, but nothing is known about its content.
	if c, found := w.before.bootable(g); !found || c.Info.Altered || w.managers.of(g).Spare.Ran {
		return
	}
	w.managers.decide(g, core.Command{Kind: core.MarkLost})
	w.pass(time.Second)
	if !w.orderBoot(g, core.Command{Kind: core.BootSpare, Backup: here, LeavesNewer: true}) {
		w.restartLost(g)
	}
}

// orderBoot reports whether the managers have accepted a command. The host may just have withdrawn its copy.
func (w *world) orderBoot(g *guest, c core.Command) bool {
	w.arm()
	if w.managers.try(g, c) != nil {
		return false
	}
	from, found := w.before.bootable(g)
	if !found { // An open replica can be booted even if its metadata is damaged.
		from.Info.Commit = wire.Moment{Session: g.session, Epoch: g.acknowledged(g.session)}
	}
	offer := w.managers.of(g).Spare
	for _, older := range w.before[g] { // If the newest copy has just failed, the host has offered another one.
		if c.Kind == core.BootSpare && older.Bootable() && older.Info.Until.Equal(offer.Of) {
			from = older
		}
	}
	g.order, g.redundant = &from, true
	return true
}

// restartLost boots a lost guest on the host that it ran on.
func (w *world) restartLost(g *guest) {
	g.bitmaps = nil
	w.managers.decide(g, core.Command{Kind: core.Restart, Backup: w.managers.of(g).Primary},
		core.Command{Kind: core.Restored})
}

// shutDown stops a protected guest, sends its last writes, and starts it again.
func (w *world) shutDown(g *guest, n, m int) {
	if !g.has(protecting) || w.managers.try(g, core.Command{Kind: core.ShutDown}) != nil {
		return
	}
	g.hangUp()
	w.write(g, g.extentAt(n, m), g.nextValue())
	if w.connect(g, lastWrites, "") {
		if l := g.link; w.succeeded(l, l.copyBlocks(math.MaxInt)) && w.commit(l) {
			g.hangUp()
		}
	}
	w.settle()
	w.managers.decide(g, core.Command{Kind: core.Started})
}

// changeDisks ends the guest's link, as every change of its disks does. If m is odd, a new session or seed follows.
func (w *world) changeDisks(g *guest, n, m int, change func()) {
	p := w.managers.of(g)
	g.hangUp()
	w.managers.goSolo(g)
	g.handover = false
	change()
	switch {
	case m%2 == 0:
	case p.Backup == here:
		w.sync(g, n, m)
	case p.Seed.Host == here:
		w.seed(g, n, m)
	}
}

func (w *world) grow(g *guest, n, m int) {
	target := g.extentAt(n, 0).target
	w.changeDisks(g, n, m, func() {
		g.disks = g.disks.with(target, slices.Concat(g.disks[target], make([]byte, blockSectors)))
	})
	if w.runsHere(g) {
		g.left = g.disks
		w.withoutFault(func() {
			file, err := os.OpenFile(g.path(target), os.O_WRONLY, 0)
			must(err)
			if size := int64(len(g.disks[target])) * sectorSize; storage.IsOwnOverlay(file.Name()) {
				err = qcow2.WriteSize(file, uint64(size))
			} else {
				err = file.Truncate(size)
			}
			must(errors.Join(err, file.Sync(), file.Close()))
		})
	}
}

func (w *world) attach(g *guest, n, m int) {
	if g.disks["vdb"] == nil && !w.runsHere(g) {
		w.changeDisks(g, n, m, func() { g.attach("vdb", 2) })
	}
}

func (w *world) detach(g *guest, n, m int) {
	sectors := g.disks["vdb"]
	if sectors == nil {
		return
	}
	w.changeDisks(g, n, m, func() { g.disks = g.disks.with("vdb", nil) })
	if w.runsHere(g) {
		g.left, g.detached[g.path("vdb")] = g.disks, sectors
	}
}

// snapshot opens a snapshot of the guest's replica, or reads and closes the one that is open.
func (w *world) snapshot(g *guest, _, _ int) {
	switch {
	case g.snapshot != "":
		got, err := w.daemon.readSnapshot(g.snapshot, g.snapshotOf)
		if difference := compare(got, g.snapshotOf); err == nil && difference != "" {
			failf("the snapshot of %s differs from its commit: %s", g.name, difference)
		}
		g.snapshot = ""
	case g.has(protecting):
		commits := g.commits[g.session]
		g.snapshotOf = commits[len(commits)-1].result()
		g.snapshot = w.daemon.openSnapshot(w.managers.of(g))
	}
}

// wait lets time pass until the first flush, the next regular one, or the end of the retention. No link lasts that
// long.
func (w *world) wait(_ *guest, n, _ int) {
	switch {
	case n < 32:
		w.pass(time.Second)
	case n < 52:
		w.pass(31 * time.Second)
	default:
		for _, g := range w.guests {
			w.disconnect(g)
		}
		w.pass(time.Hour + time.Minute)
	}
}
