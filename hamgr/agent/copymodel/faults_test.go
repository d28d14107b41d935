package copymodel

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/faultfs"
)

const (
	// changes are the system calls between which the files can differ.
	changes = faultfs.Writes | faultfs.Flushes
	// reportTime is how long the host may take to notice and report that a copy is gone.
	reportTime = 5 * time.Second
)

// destroysData reports whether a copy may be lost to the fault.
func (f fault) destroysData() bool {
	return !slices.Contains([]string{"", "restart", "kill", "full", "poolFull", "unmount", "readError"}, f.kind)
}

// arm starts to count the system calls that precede the step's fault, unless that has been done.
func (w *world) arm() {
	if w.armed {
		return
	}
	w.armed = true
	f := faultfs.Fault{Calls: changes, After: w.fault.after}
	failing := func(calls faultfs.Calls) {
		f.Calls, f.Error, f.Lasting = calls, unix.EIO, w.fault.n%4 == 3
		if f.Lasting && calls != faultfs.Reads {
			f.Calls = changes
		}
	}

	switch w.fault.kind {
	case "kill", "powerCut":
		f.Kill = true
	case "full":
		f.Fill = true
	case "readError":
		failing(faultfs.Reads)
	case "writeError":
		failing(faultfs.Writes)
	case "flushError":
		f.After /= 2
		failing(faultfs.Flushes | faultfs.WriteBacks)
	case "poolFull":
		synctest.Wait()
		w.poolFull = true
		w.resize()
		return
	case "unmount": // A file system stays mounted while a guest runs from it.
		synctest.Wait()
		w.setMounted(slices.ContainsFunc(w.guests, w.runsHere))
		return
	default:
		return
	}
	w.disk.Inject(f)
}

// withoutFault runs I/O that is not the daemon's. The step's fault then happens at its end.
func (w *world) withoutFault(run func()) {
	synctest.Wait()
	if w.armed = true; w.disk.Killed() {
		return
	}
	w.struck = w.struck || w.disk.Fired()
	w.disk.Inject(faultfs.Fault{})
	run()
}

// besideFault is withoutFault for I/O that precedes the daemon's.
func (w *world) besideFault(run func()) {
	armed := w.armed
	w.withoutFault(run)
	if w.armed = false; armed {
		w.arm()
	}
}

// endFault makes the step's fault happen if it has not yet, and then ends it.
func (w *world) endFault(g *guest) {
	f := w.fault
	w.struck = w.struck || w.disk.Fired()
	if f.kind == "kill" || f.kind == "powerCut" {
		w.disk.Kill()
		w.stopDaemon()
	}

	w.disk.Inject(faultfs.Fault{})
	switch f.kind {
	case "":
		return
	case "restart":
		w.stopDaemon()
		w.startDaemon()
	case "kill":
		w.startDaemon()
	case "powerCut":
		must(w.disk.CutPower([]float64{0, 0.5, 0.9}[f.n%3], uint64(f.n)))
		w.boot()
	case "full":
		w.full = f.n%4 == 3 // The disk stays full until the next fault of this kind.
		w.resize()
		w.pass(reportTime)
	case "poolFull":
		w.poolFull = f.n%4 == 3
		w.resize()
		w.pass(reportTime)
	case "unmount":
		w.pass(reportTime)
		w.setMounted(true)
		w.pass(reportTime)
	case "delete", "replace":
		w.struck = w.damage(g)
		w.pass(reportTime)
	case "rollBack":
		w.struck = w.rollBack(g)
		w.pass(reportTime)
	default:
		if !w.struck {
			return
		}
		w.pass(reportTime)
	}

	w.struck, w.harmed = true, w.harmed || f.destroysData()
	for _, g := range w.guests {
		if g.link != nil && !f.spares(g) {
			g.link.disturbed = true
		}
	}
}

// excuses reports whether a fault or another program may have made a guest's step fail.
func (w *world) excuses(g *guest) bool {
	return w.struck && !w.fault.spares(g) || w.full || w.poolFull && g.pooled > 0
}

// damage deletes or replaces a file in one of the guest's replicas, as a careless operator might.
func (w *world) damage(g *guest) bool {
	var files []string
	for _, c := range w.list()[g] {
		if c.Role == core.RoleReplica {
			files = slices.Concat(files, c.Info.Files, c.images(), c.images())
		}
	}

	if len(files) == 0 {
		return false
	}
	path := files[w.fault.n%len(files)]
	if w.fault.after%4 > 0 { // Otherwise it is the link to a file in the pool.
		path = storage.DataOf(path)
	}

	w.log.Info("DAMAGE " + path)
	stat, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return false
	}

	must(errors.Join(err, os.Remove(path)))
	g.damaged = true
	if w.fault.kind == "replace" {
		var size int64
		open := g.has(protecting) && filepath.Base(filepath.Dir(path)) == fmt.Sprint(g.link.hello.Generation)
		if open || w.placeOf(path) == pool { // A backup of disk_dir would restore a closed image with its metadata.
			size = stat.Size()
		}
		lastNight := time.Now().Add(-12 * time.Hour)
		must(errors.Join(faultfs.WriteSparse(path, make([]byte, size)), os.Chtimes(path, lastNight, lastNight)))
	}
	must(durable.SyncDir(filepath.Dir(path)))
	return true
}
