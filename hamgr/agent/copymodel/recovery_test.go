package copymodel

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// cleanupTime is how long the host may keep files that it does not need.
const cleanupTime = 2 * time.Minute

// checkRecovery ends all faults. Each guest must then get a replica on the host under test, which must keep nothing
// else. Once the guests are protected elsewhere, disk_dir must become empty.
func (w *world) checkRecovery() {
	w.full, w.poolFull = false, false
	w.resize()
	w.checkProgress()

	w.capacity = roomy << 10
	w.resize()
	w.log.Info("RECOVERY")
	w.fault, w.struck, w.failures = fault{}, false, nil
	for _, g := range w.guests {
		if !g.has(protecting) || g.link.disturbed {
			g.hangUp()
			w.sync(g, 0, 0)
		}
	}
	w.pass(time.Second)
	w.check()
	for _, g := range w.guests {
		if c, _ := w.before.bootable(g); !g.has(protecting) || c.State != core.CopyUpToDate {
			failf("%s is not protected again; the host has %v", g.name, w.before[g])
		}
		g.hangUp()
	}
	w.pass(cleanupTime)
	w.checkLeftovers()

	for _, g := range w.guests {
		w.managers.protectElsewhere(g)
	}
	w.pass(cleanupTime)
	w.checkLeftovers()
}

// attempts is how often a guest tries to get a replica. One attempt each may show that a resync of the stale replica,
// and a new copy beside it, take more space than the host has expected.
const attempts = 3

// checkProgress checks that a tight host does not refuse a guest forever, if its disks fit in place of its older
// copies.
func (w *world) checkProgress() {
	if w.capacity == roomy<<10 {
		return
	}
	for i, g := range w.guests {
		if !g.has(protecting) && !w.runsHere(g) {
			w.take(step{action: "disconnect", guest: i})
		}
	}

	for i, g := range w.guests {
		if g.has(protecting) || w.runsHere(g) || !w.fitsAlone(g) {
			continue
		}
		for n := 0; !g.has(protecting); n++ {
			if n == attempts {
				failf("%s fits in place of its older copies, but %d syncs have failed; the host has %v",
					g.name, n, w.before[g])
			}
			w.take(step{action: "sync", guest: i})
		}
	}
}

// fitsAlone reports whether a guest's disks fit where they belong, once its own older copies are gone.
func (w *world) fitsAlone(g *guest) bool {
	l := &link{guest: g, purpose: syncing, hello: wire.Hello{Disks: g.describe()}, accepted: wire.Accepted{Older: true}}
	return !g.damaged && w.fitsIn(l, g.placeOf, func(_ *link, p place) int64 {
		_, used, err := w.fileSystem(p).Space()
		must(err)
		for _, c := range w.before[g] {
			if !c.Diverged && c.State != core.CopyUnknown {
				used -= c.bytes[p]
			}
		}
		return w.usable() - used
	})
}

// checkLeftovers checks that disk_dir and the pool contain only the replicas, and what only an operator may delete.
func (w *world) checkLeftovers() {
	w.pass(time.Second) // A deletion that has just begun may be waiting for libvirt.
	replicas, kept := w.poolRecords(), []string{w.volatileDir()}
	for _, records := range []string{"own", "merges", "newest"} {
		kept = append(kept, filepath.Join(w.disk.Dir(), records))
	}
	for g, copies := range w.list() {
		for _, c := range copies {
			switch {
			case c.Diverged, g.damaged && c.State == core.CopyUnknown:
				kept = append(kept, c.Dir)
				replicas = append(replicas, c.Info.Files...)
			case c.State == core.CopyUpToDate:
				replicas = append(replicas, c.expectedFiles(g)...)
			}
		}
		if g.damaged { // The file of a deleted link is an orphan.
			kept = append(kept, filepath.Join(w.poolDir(), g.name+storage.PoolSuffix))
		}
		for path := range g.detached {
			replicas = append(replicas, path, manifestIn(filepath.Dir(path)))
		}
	}

	for _, path := range replicas {
		replicas = append(replicas, storage.DataOf(path))
	}
	for p := range places {
		w.checkFiles(p, replicas, kept)
	}
}

// checkFiles checks that a file system has only the expected files, and those in the kept directories.
func (w *world) checkFiles(p place, expected, kept []string) {
	var visible int64
	var leftovers []string
	must(w.walk(p, func(path string, stat unix.Stat_t) {
		visible += stat.Blocks * 512
		leadsTo := func(other string) bool { return strings.HasPrefix(other+"/", path+"/") }
		isIn := func(dir string) bool { return strings.HasPrefix(path, dir+"/") }
		harmless := p == pool && stat.Mode&unix.S_IFMT == unix.S_IFDIR // A crash can leave a guest's empty directory.
		if !harmless && !slices.ContainsFunc(slices.Concat(expected, kept), leadsTo) &&
			!slices.ContainsFunc(kept, isIn) {
			leftovers = append(leftovers, strings.TrimPrefix(path, w.fileSystem(p).Dir()))
		}
	}))
	if len(leftovers) > 0 {
		failf("files are left over in %v: %v", p, leftovers)
	}
	if _, used, err := w.fileSystem(p).Space(); err != nil || used != visible {
		failf("the files in %v take %d bytes, but %d are used: %v", p, visible, used, err)
	}
}
