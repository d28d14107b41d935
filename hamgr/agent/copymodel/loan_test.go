package copymodel

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
)

// This file is about the owner's name for an image that is set aside. The host lends it to the image for each start on
// an overlay. In between it is free, so the owner can give it to another file.

// startWithLoan starts a defined guest as package definition does, and opens its bases in place of QEMU.
func startWithLoan(ctx context.Context, h *virt.Host, name string) error {
	loan, err := image.LendFor(ctx, h, name)
	if err != nil {
		return err
	}
	defer loan.End(ctx)
	for _, path := range basesOf(ctx, h, name) {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if string(data) == restoredFile {
			panic(fmt.Sprintf("%s starts on top of %s, which is not its image", name, path)) // The host would handle an error.
		}
	}
	return h.WithDomain(ctx, name, "start", (*libvirt.Domain).Create)
}

// basesOf returns the names by which libvirt knows the images below a guest's overlays, by target.
func basesOf(ctx context.Context, h *virt.Host, name string) map[string]string {
	text, _, err := h.ReadDefinition(ctx, name)
	must(err)
	domain, err := guestxml.Parse(text)
	must(err)
	bases := map[string]string{}
	for _, disk := range guestxml.WritableDisks(domain) {
		if below := disk.BackingStore; below != nil && below.Source != nil {
			bases[disk.Target.Dev] = image.SourceName(below.Source)
		}
	}
	return bases
}

// startAgain does what the host does to start a guest that is off.
func (w *world) startAgain(g *guest) error {
	ctx := context.Background()
	if err := image.SettleBeforeStart(ctx, w.libvirt, g.name, g.uuid); err != nil {
		return err
	}
	if err := errors.Join(image.Reclaim(ctx, w.libvirt, g.name), image.CheckBasesOf(ctx, w.libvirt, g.name)); err != nil {
		return err
	}
	return startWithLoan(ctx, w.libvirt, g.name)
}

// reboot stops and starts a guest that runs on its overlays. The result is left to finishReboot.
func (w *world) reboot(g *guest, _, _ int) {
	if g.reboots = w.mayMerge(g) && !g.lostBase; g.reboots {
		w.stopDomain(g, false)
		w.arm()
		if err := w.startAgain(g); !w.disk.Fired() {
			must(err)
		}
	}
}

// finishReboot repeats the start after a fault. If the fault's parameter is odd, the host's regular check comes first.
func (w *world) finishReboot(g *guest) {
	if !g.reboots {
		return
	}
	if g.reboots = false; w.fault.kind != "" {
		w.stopDomain(g, false)
		if w.fault.n%2 == 1 {
			must(w.tidyOwn(g))
		}
		must(w.startAgain(g))
	}
	for target, path := range basesOf(context.Background(), w.libvirt, g.name) {
		if path != g.ownPath(target) && !g.hasTakenName(target) {
			failf("libvirt knows the image of %s as %s, although its owner's name is free", g.name, path)
		}
	}
}

// restoredFile is the content of the file that an owner has created under the name of the first image.
const restoredFile = "restored from a backup"

func (g *guest) hasTakenName(target string) bool { return g.nameTaken && target == "vda" }

// takeName is an owner who creates that file while the name is free, or who deletes it again. The host must report it.
func (w *world) takeName(g *guest, _, _ int) {
	path := g.ownPath("vda")
	if !g.aside["vda"] {
		return
	}
	w.besideFault(func() {
		if g.nameTaken = !g.nameTaken; g.nameTaken {
			must(errors.Join(os.WriteFile(path, []byte(restoredFile), 0o600), durable.SyncDir(path)))
		} else {
			must(os.Remove(path))
		}
		must(durable.SyncDir(filepath.Dir(path)))

		taken, err := image.TidyOwn(context.Background(), w.libvirt, g.uuid, always, never)
		if must(err); !g.lostBase && g.nameTaken != (len(taken) == 1) {
			failf("the host reports %d taken names of %s, but the owner's file exists: %t", len(taken), g.name, g.nameTaken)
		}
	})
	g.handover = false
}

func always() bool { return true }
func never() bool  { return false }

// checkOwnersNames checks that nothing but the owner's new file has the name of an image which has counted as set aside,
// until the guest has returned to it. The host's regular check has to end a loan that a fault has interrupted.
func (w *world) checkOwnersNames(g *guest) {
	if g.recorded && w.fault.kind != "" {
		_ = w.tidyOwn(g)                      // The disk may be full.
		if g.aside["vda"] && !w.runsHere(g) { // Without an overlay, the image counts as being in place.
			_ = w.daemon.node.SetAside(context.Background(), g.name, g.uuid, g.xml())
		}
	}
	for target, o := range w.ownImages(g) {
		g.aside[target] = g.aside[target] || o.IsAside
		if g.hasTakenName(target) {
			if data, err := os.ReadFile(o.Path); string(data) != restoredFile {
				failf("the owner's new file %s is missing or has changed: %v", o.Path, err)
			}
		} else if kind := kindOf(g.ownPath(target)); g.aside[target] && kind != "missing" {
			failf("%s was set aside, but its name is a %s", o.Path, kind)
		}
	}
}

// openImage opens an image under whichever of its two names it has.
func openImage(path string) (*os.File, error) {
	path = strings.TrimSuffix(path, asideSuffix)
	file, err := os.Open(path + asideSuffix)
	if errors.Is(err, os.ErrNotExist) {
		return os.Open(path)
	}
	return file, err
}
