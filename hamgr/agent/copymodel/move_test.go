package copymodel

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/faultfs"
)

// This file moves guests to the host under test and away from it. After a planned move, that host reuses the disks that
// the guest has run from: it updates its own copy in place, and only reads a user's images.

// reside lets a guest that the host under test has never seen run there, from the user's own images. If n is 1,
// they are in volatileDir.
func (w *world) reside(g *guest, n, _ int) {
	if p := w.managers.of(g); p.Generation > 1 || p.Primary == here {
		return
	}
	w.withoutFault(func() {
		g.originalDir = filepath.Join(ownersDir, g.name)
		if n == 1 {
			g.originalDir = filepath.Join(w.volatileDir(), g.name)
		}
		g.dir, g.left = g.originalDir, g.disks
		must(durable.MkdirAll(g.dir, 0o700))
		spec := standby.Spec{XML: g.xml(), Disks: map[string]image.Image{}}
		for target, sectors := range g.disks {
			must(faultfs.WriteSparse(g.path(target), expand(sectors)))
			must(errors.Join(durable.SyncDir(g.path(target)), durable.SyncDir(g.dir)))
			spec.Disks[target] = image.Image{Path: g.path(target)}
		}
		_, err := bootDomain(context.Background(), w.libvirt, spec)
		must(err)
		w.managers.setPrimary(g, here)
	})
}

// moveHere hands a guest over to the host under test, after a last commit. The result is left to finishFailover.
func (w *world) moveHere(g *guest, n, m int) {
	if !g.has(protecting) || !w.managers.countsOnReplica(g) {
		return
	}
	if w.writeAndCommit(g, n, m); g.link == nil {
		return
	}
	w.settle()
	if w.disk.Fired() {
		return
	}

	g.hangUp()
	if w.orderBoot(g, core.Command{Kind: core.FailOver, CannotEmit: true, KeepsDisks: true}) {
		g.order.Info.Commit = wire.Moment{Session: g.session, Epoch: g.acknowledged(g.session)} // The listing is older.
	}
}

// move makes another host the guest's primary: by a failover, by a planned move, or by one that misses its seed's last
// pass.
func (w *world) move(g *guest, n, _ int) {
	planned, lastPass := n%3 > 0, n%3 == 1
	if w.runsHere(g) {
		w.leave(g, planned)
		return
	}
	if lastPass && g.has(seeding) && g.link.seeded {
		w.sendPass(g.link, math.MaxInt, math.MaxUint64)
	}
	g.hangUp()
	w.managers.protectElsewhere(g)
	w.failOverElsewhere(g, planned)
}

func (w *world) failOverElsewhere(g *guest, planned bool) {
	g.bitmaps, g.handover = nil, false
	if planned {
		g.track(wire.HandoverOf(g.sessionIn(w.managers.of(g).Generation)))
	}
	w.managers.decide(g, core.Command{Kind: core.FailOver, CannotEmit: true, KeepsDisks: planned},
		core.Command{Kind: core.Restored})
}

// leave moves a guest away from the host under test, and reports whether that was possible.
func (w *world) leave(g *guest, planned bool) bool {
	if w.daemon.prepareSession(g) != nil {
		return false
	}
	w.managers.protectElsewhere(g)
	w.stopDomain(g, planned)
	if g.dir == g.originalDir {
		g.original = g.left
	}
	recorded := false
	if planned {
		session := wire.HandoverOf(g.sessionIn(w.managers.of(g).Generation)).Session
		g.commits[session] = []commit{{states: []content{g.disks}, sent: time.Now(), acknowledged: true}}
		recorded = w.daemon.recordHandover(g, session) == nil // Otherwise the resync compares checksums.
	}
	w.failOverElsewhere(g, planned)
	g.handover = recorded && w.fault.kind == ""
	return true
}

// checkHandover checks that the first session after a planned move needs only the blocks that were written since.
func (w *world) checkHandover(l *link) {
	g := l.guest
	left := slices.ContainsFunc(w.before[g], func(c listedCopy) bool {
		return c.Dir == g.dir
	}) || g.dir == g.originalDir
	// The copy is deleted once the guest is protected elsewhere, and a full pool has to be left.
	cramped := w.full || w.poolFull || g.displaced || !w.fits(l)
	if l.purpose != syncing || !left || w.harmed || cramped {
		return
	}
	handover := g.tracked()[0]
	switch a := l.accepted; {
	case g.recorded && !w.hasBases(g):
	case g.dir == g.originalDir && !g.recorded && !a.Older:
		failf("the sync of %s does not compare the user's images, but got %+v", g.name, a)
	case (g.dir != g.originalDir || g.recorded) && (a.Since == nil || *a.Since != handover):
		failf("the sync of %s does not continue the disks that it has run from at %v, but got %+v", g.name, handover, a)
	}
}
