package copymodel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
)

// This file takes a guest's own images through their cycle: the host sets them aside, merges the overlays into them,
// and gives them their names back. It plays QEMU's block job, and libvirt's pivot.

func (g *guest) ownPath(target string) string { return filepath.Join(g.originalDir, target+".raw") }

func (w *world) ownImages(g *guest) map[string]image.Own {
	images, err := image.OwnImages(w.libvirt, g.uuid)
	must(err)
	return images
}

// tidyOwn is the part of the host's regular check that repairs names and records.
func (w *world) tidyOwn(g *guest) error {
	_, err := image.TidyOwn(context.Background(), w.libvirt, g.uuid, always, never)
	return err
}

// setAside is that check for a guest that has left.
func (w *world) setAside(g *guest, _, _ int) {
	if !g.recorded || w.runsHere(g) || w.daemon.node.SettledOn(g.name, g.uuid) == "" {
		return
	}
	w.arm()
	err := errors.Join(w.daemon.node.SetAside(context.Background(), g.name, g.uuid, g.xml()), w.tidyOwn(g))
	if w.disk.Fired() || g.lostBase {
		return
	}
	must(err)
	if images := w.ownImages(g); !images["vda"].IsAside {
		failf("%s has left, but its images are not set aside: %+v", g.name, images)
	}
}

// reclaim gives the images their names back for a start from them. The result is left to finishReclaim.
func (w *world) reclaim(g *guest, _, _ int) {
	isDefined := w.definedImages(g)["vda"] == g.ownPath("vda")
	if g.reclaims = isDefined && g.aside["vda"] && g.original != nil && len(w.before[g]) == 0 && !g.nameTaken; g.reclaims {
		w.arm()
		clear(g.aside)
		if err := image.Reclaim(context.Background(), w.libvirt, g.name); !w.disk.Fired() {
			must(err)
		}
	}
}

// finishReclaim repeats that start, unless the fault's parameter is odd. The guest then runs elsewhere after all.
func (w *world) finishReclaim(g *guest) {
	if !g.reclaims {
		return
	}
	if g.reclaims = false; w.fault.n%2 == 0 {
		must(image.Reclaim(context.Background(), w.libvirt, g.name))
		for _, path := range w.definedImages(g) {
			if kind := kindOf(path); kind != "file" {
				failf("%s cannot start from %s, which is %s", g.name, path, kind)
			}
		}
	}
	must(w.tidyOwn(g))
	w.setAside(g, 0, 0)
}

// kindOf describes a directory entry.
func kindOf(path string) string {
	switch entry, err := os.Lstat(path); {
	case err != nil:
		return "missing"
	case entry.Mode().IsRegular():
		return "file"
	}
	return "link"
}

// mayMerge reports whether the guest has fully arrived, and has nothing but overlays on this host.
func (w *world) mayMerge(g *guest) bool {
	w.besideFault(func() { w.pass(time.Second) })
	arrived := w.runsHere(g) && !w.daemon.host.Has(g.name) && !w.managers.of(g).HasUnflushedDisks()
	isRaw := func(target string) bool { return !storage.IsOwnOverlay(g.path(target)) }
	return arrived && len(w.before[g]) == 1 && !slices.ContainsFunc(g.disks.targets(), isRaw)
}

// merge is the merge of a guest's overlays in the current step.
type merge struct {
	n, m      int
	confirmed content // the guest's disks without a write that it could not flush
	err       error
}

// merge merges the guest's overlays, unless the host has to refuse that. The result is left to finishMerge.
func (w *world) merge(g *guest, n, m int) {
	switch {
	case !w.mayMerge(g):
	case g.nameTaken:
		info, err := w.libvirt.Inspect(context.Background(), g.name)
		must(err)
		if _, err := image.PlanReturn(context.Background(), w.libvirt, info); err == nil {
			failf("%s may be merged, although another file has the name of its image", g.name)
		}
	default:
		w.arm()
		g.merge, g.original = &merge{n: n, m: m, confirmed: g.disks}, nil
		g.merge.err = w.runMerge(g, w.commitOverlay)
	}
}

type commitFunc func(g *guest, target string, beforePivot func() error, afterPivot func()) error

func (w *world) runMerge(g *guest, commit commitFunc) error {
	r := image.Return{Guest: g.name, UUID: g.uuid}
	r.Commit = func(target string, beforePivot func() error, afterPivot func()) error {
		return commit(g, target, beforePivot, afterPivot)
	}
	return r.Run(context.Background(), w.libvirt)
}

// commitOverlay copies a disk into its base, and switches the guest to that. The guest then writes to it at once.
func (w *world) commitOverlay(g *guest, target string, beforePivot func() error, afterPivot func()) error {
	// QEMU opens the image again, by the name with which it was started.
	base, err := os.OpenFile(basesOf(context.Background(), w.libvirt, g.name)[target], os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer base.Close()
	store := func(from, to int) error {
		_, err := base.WriteAt(expand(g.disks[target][from:to]), int64(from)*sectorSize)
		return err
	}

	size := len(g.disks[target])
	if err := errors.Join(store(0, size/2), beforePivot(), store(size/2, size), base.Sync()); err != nil {
		return err
	}
	w.stopDomain(g, false)
	w.setSource(g, target, base.Name())
	w.startDomain(g)
	afterPivot()

	first := g.merge.n * size / 64
	e := extent{target, first, min(size, first+1+g.merge.m)}
	g.write(e, g.nextValue())
	if errors.Join(store(e.from, e.to), base.Sync()) == nil {
		g.merge.confirmed = g.disks
	}
	return nil
}

// setSource changes the definition of a guest that is off. backing is the image below an overlay.
func (w *world) setSource(g *guest, target, path string, backing ...image.Image) {
	ctx := context.Background()
	text, t, err := w.libvirt.ReadDefinition(ctx, g.name)
	must(err)
	for _, disk := range t.Devices("disk") {
		if virt.TargetDev(disk) == target {
			image.SetSource(disk, image.Image{Path: path, Format: "raw"}, backing...)
		}
	}
	must(w.libvirt.Redefine(ctx, g.name, text, t.String()))
}

func (w *world) startDomain(g *guest) {
	must(w.libvirt.WithDomain(context.Background(), g.name, "start", (*libvirt.Domain).Create))
}

// definedImages returns the paths in the guest's persistent definition, by target.
func (w *world) definedImages(g *guest) map[string]string {
	paths := map[string]string{}
	text, _, err := w.libvirt.ReadDefinition(context.Background(), g.name)
	if err != nil { // A planned move removes the definition.
		return paths
	}
	domain, err := guestxml.Parse(text)
	must(err)
	for _, disk := range guestxml.WritableDisks(domain) {
		paths[disk.Target.Dev] = image.PathOf(disk)
	}
	return paths
}

// stopMerge ends the guest if its host has lost power in a merge. libvirt does not flush the definition that it writes
// at a pivot, so that is lost if the fault's parameter is odd.
func (w *world) stopMerge(g *guest) {
	if g.merge == nil || w.fault.kind != "powerCut" {
		return
	}
	w.stopDomain(g, false)
	for target, path := range w.definedImages(g) {
		// The host flushes it before it deletes the overlay.
		if w.fault.n%2 == 1 && path != g.path(target) && kindOf(g.path(target)) == "file" {
			w.setSource(g, target, g.path(target), image.Image{Path: path, Format: "raw", Inode: 1})
		}
	}
}

// finishMerge does what the host does after a merge or a crash, and checks the disks that the guest then has. It merges
// what is left, but if m is odd, a guest that has only overlays after a fault stays on them.
func (w *world) finishMerge(g *guest) {
	m, ctx := g.merge, context.Background()
	if m == nil {
		return
	}
	defer func() { g.merge = nil }()
	if w.fault.kind == "" {
		must(m.err)
	}
	if m.n%2 == 1 { // This check is independent of the merge.
		must(w.tidyOwn(g))
	}
	if w.fault.kind == "powerCut" {
		must(w.startAgain(g))
	}
	must(errors.Join(image.SettleMerges(ctx, w.libvirt), w.tidyOwn(g)))

	if returned := w.checkMerged(g); returned == 0 && m.m%2 == 1 && w.fault.kind != "" {
		return
	}
	must(w.runMerge(g, w.commitOverlay))
	if w.checkMerged(g) < len(g.disks) {
		failf("%s has not returned to its images, and has %v", g.name, w.definedImages(g))
	}
	g.dir, g.timeline = g.originalDir, w.managers.of(g).DisksSince
}

// checkMerged checks that each disk is either the overlay or the image under its owner's name, and that it has every
// confirmed write. It returns the number of images.
func (w *world) checkMerged(g *guest) (returned int) {
	got := content{}
	if strings.HasSuffix(w.definedImages(g)["vda"], asideSuffix) { // Its name was taken at its start, which it has to repeat.
		w.stopDomain(g, false)
		must(errors.Join(w.tidyOwn(g), w.startAgain(g)))
	}
	for target, path := range w.definedImages(g) {
		name, overlay := kindOf(g.ownPath(target)), kindOf(filepath.Join(g.dir, storage.OwnOverlayName(target)))
		switch {
		case path == g.ownPath(target) && name == "file" && overlay == "missing":
			returned++
			g.aside[target] = false
		case !storage.IsOwnOverlay(path) || name != "missing":
			failf("%s is defined with %s, its owner's name is %s, and its overlay is %s", g.name, path, name, overlay)
		}
		var err error
		got[target], err = readImage(path)
		must(err)
	}
	if difference := compare(got, g.merge.confirmed, g.disks); difference != "" {
		failf("%s has lost a write in a merge: %s", g.name, difference)
	}
	if notes := w.mergeNotes(); len(notes) > 0 {
		failf("the notes %v are left over", notes)
	}
	g.disks, g.left, g.merge.confirmed = got, got, got
	return returned
}

// mergeNotes returns the stages of the merges that the host has noted.
func (w *world) mergeNotes() (stages []string) {
	paths, err := filepath.Glob(w.disk.Dir() + "/merges/[^.]*")
	must(err)
	for _, path := range paths {
		stages = append(stages, filepath.Ext(path)[1:])
	}
	return stages
}

// changeBases is an owner who deletes or overwrites the images below the overlays that a guest runs from. The host must
// neither merge nor boot them until the owner has put the images back.
func (w *world) changeBases(g *guest, n, _ int) {
	// A merge that was given up excuses all writes to its image until the guest has stopped.
	if !w.mayMerge(g) || w.ownImages(g)["vda"].Merging || w.ownImages(g)["vdb"].Merging {
		return
	}
	w.besideFault(func() {
		deletes := n%2 == 0
		for _, target := range g.disks.targets() {
			defer changeImage(g.ownPath(target)+asideSuffix, deletes)()
		}
		merged := false
		err := w.runMerge(g, func(*guest, string, func() error, func()) error { merged = true; return nil })
		if merged || err == nil {
			failf("%s was merged into an image that its owner has changed", g.name)
		}

		w.stopDomain(g, false)
		defer w.startDomain(g)
		if !deletes && image.CheckBasesOf(context.Background(), w.libvirt, g.name) == nil { // QEMU notices a missing file.
			failf("%s may boot over an image that its owner has overwritten", g.name)
		}
	})
}

// foreignValue fills an image that its owner has overwritten. No plan is long enough for a guest to write it.
const foreignValue = 255

// changeImage deletes or overwrites an image, and returns the function that puts it back with its time.
func changeImage(path string, deletes bool) (undo func()) {
	info, err := os.Stat(path)
	must(err)
	data, err := os.ReadFile(path)
	must(err)
	put := func(data []byte, modified time.Time) {
		must(errors.Join(os.WriteFile(path, data, 0o600), os.Chtimes(path, modified, modified),
			durable.SyncDir(path), durable.SyncDir(filepath.Dir(path))))
	}
	if deletes {
		must(errors.Join(os.Remove(path), durable.SyncDir(filepath.Dir(path))))
	} else {
		put(bytes.Repeat([]byte{foreignValue}, len(data)), info.ModTime().Add(time.Minute))
	}
	return func() { put(data, info.ModTime()) }
}

// ownState describes what a crash has left of the first own image of a guest.
func (w *world) ownState(g *guest) string {
	o, defined := w.ownImages(g)["vda"], w.definedImages(g)["vda"]
	var record []string
	for flag, set := range map[string]bool{"named": o.Aside != "", "aside": o.IsAside, "merging": o.Merging} {
		if set {
			record = append(record, flag)
		}
	}
	slices.Sort(record)
	state := fmt.Sprintf("name=%s base=%s record=%v", kindOf(o.Path), kindOf(o.Path+asideSuffix), record)
	if g.merge != nil {
		overlay := kindOf(filepath.Join(g.dir, storage.OwnOverlayName("vda")))
		state += fmt.Sprintf(" note=%v defined=%s overlay=%s", w.mergeNotes(), filepath.Base(defined), overlay)
	}
	return state
}

// TestCrashAtEachCallOfAReturn lets the daemon die, and the host lose power, before each system call that sets an image
// aside, lends it its name, merges into it, or gives its name back.
func TestCrashAtEachCallOfAReturn(t *testing.T) {
	leave := []step{{action: "own", n: 1}, {action: "write", n: 20, m: 20}, {action: "move", n: 1}}
	come := []step{{action: "resync", n: 5, m: 20}, {action: "moveHere", n: 40, m: 30}, {action: "write", n: 10, m: 40}}
	setAside, merge := step{action: "setAside"}, step{action: "merge", n: 31, m: 20}
	takeName := step{action: "takeName"}
	powerCut := step{action: "write", fault: fault{kind: "powerCut"}} // It takes back what a kill has left unflushed.
	for name, c := range map[string]struct {
		before  []step
		crashes step
		after   []step
		states  []string // that the crashes must reach
	}{
		"setting aside": {leave, setAside, slices.Concat(come, []step{powerCut, merge}), []string{
			"name=file base=missing record=[named]",
			"name=missing base=file record=[named]",
		}},
		"setting aside after a return": {slices.Concat(leave, come, []step{merge, {action: "move", n: 1}}), setAside, nil, []string{
			"name=file base=missing record=[named]",
			"name=missing base=file record=[named]",
		}},
		"renaming for a start": {[]step{leave[0], {action: "move"}, setAside}, step{action: "reclaim"}, nil, []string{
			"name=file base=missing record=[aside named]",
		}},
		"lending for a start": {slices.Concat(leave, come), step{action: "reboot"}, []step{powerCut, merge}, []string{
			"name=file base=missing record=[aside named]",
			"name=missing base=file record=[aside named]",
		}},
		"merging": {slices.Concat(leave, come), merge, nil, []string{
			"name=missing base=file record=[aside named] note=[started] defined=vda.own.qcow2 overlay=file",
			"name=file base=missing record=[aside named] note=[started] defined=vda.own.qcow2 overlay=file",
			"name=file base=missing record=[aside merging named] note=[started] defined=vda.own.qcow2 overlay=file",
			"name=file base=missing record=[aside merging named] note=[pivoting] defined=vda.own.qcow2 overlay=file",
			"name=file base=missing record=[aside merging named] note=[pivoting] defined=vda.raw overlay=file",
			"name=file base=missing record=[aside merging named] note=[switched] defined=vda.own.qcow2 overlay=file",
			"name=file base=missing record=[] note=[switched] defined=vda.raw overlay=file",
			"name=file base=missing record=[] note=[switched] defined=vda.raw overlay=missing",
		}},
		"merging after the name was taken": {
			slices.Concat(leave, come, []step{takeName, {action: "reboot"}, merge, takeName}), merge, nil, []string{
				"name=missing base=file record=[aside merging named] note=[pivoting] defined=vda.raw.hamgr-base overlay=file",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, states, crashes := machineFor(t), map[string]bool{}, 0
			struck := true
			m.onFault = func(w *world, g *guest, fired bool) {
				if w.fault == c.crashes.fault {
					states[w.ownState(g)], struck = true, fired
				}
			}
			for after := 0; struck; after++ {
				// A kill keeps all that is unflushed, and this power cut loses it all. The random plans lose a part.
				for _, f := range []fault{{kind: "kill"}, {kind: "powerCut", n: 3}} {
					f.after, crashes = after, crashes+1
					c.crashes.fault = f
					p := plan{roomy, []int{1}, nil, slices.Concat(c.before, []step{c.crashes, setAside}, c.after)}
					if err := m.run(t, p, slog.DiscardHandler); err != nil {
						t.Fatalf("%v\n%v", err, p)
					}
				}
			}

			t.Logf("%d crashes have left %d states:\n%s", crashes, len(states), strings.Join(slices.Sorted(maps.Keys(states)), "\n"))
			for _, want := range c.states {
				if !states[want] {
					t.Errorf("no crash has left the state %q", want)
				}
			}
		})
	}
}
