package image

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func (g *returnedGuest) changeOwn(change func(*Own)) {
	changeRecordedImage(g.t, g.host, g.note.UUID, change)
}

func TestGuestWithNothingToMerge(t *testing.T) {
	restartFrom := func(g *returnedGuest, path string) {
		writeQcow2(g.t, path, g.own.Aside)
		g.define(path, "qcow2")
		must(g.t, errors.Join(g.Destroy(), g.Create()))
	}
	for name, change := range map[string]func(*returnedGuest){
		"its image is in place":      func(g *returnedGuest) { g.changeOwn(func(o *Own) { o.IsAside = false }) },
		"its overlay is the owner's": func(g *returnedGuest) { restartFrom(g, g.t.TempDir()+"/"+storage.OwnOverlayName("vda")) },
		"its overlay is on a share":  func(g *returnedGuest) { restartFrom(g, strings.Replace(g.note.Overlay, ".own.", ".", 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			change(g)
			if plan, err := PlanReturn(t.Context(), g.host, g.inspect()); len(plan) > 0 || err != nil {
				t.Errorf("got %+v and %v, want no plan", plan, err)
			}
			if want := PathOf(&g.inspect().Domain.Devices.Disks[0]) == g.note.Overlay; HasOwnOverlay(g.host, g.inspect()) != want {
				t.Errorf("got a possible overlay on its own image: %t, want %t", !want, want)
			}
		})
	}
}

func TestOnlyTheRunningGuestItselfReturns(t *testing.T) {
	g := newReturnedGuest(t)
	wantError(t, Return{Guest: "mover", UUID: g.note.UUID}.Run(t.Context(), withoutLibvirt(t, g.host)), virt.ErrClosed.Error())
	must(t, Return{Guest: "undefined", UUID: g.note.UUID}.Run(t.Context(), g.host))
	must(t, Return{Guest: "mover", UUID: "namesake"}.Run(t.Context(), g.host))
	g.becomeStandby()
	must(t, g.runReturn(t.Context(), 0))
	must(t, errors.Join(g.Destroy(), g.runReturn(t.Context(), 0)))
	must(t, MergeIntoOwn(t.Context(), g.host, "mover", "namesake", nil))
	g.wantMergesUnlocked()

	if plan, err := PlanReturn(t.Context(), g.host, g.inspect()); len(plan) != 1 {
		t.Errorf("got %v and %v for a guest that is off, want a plan", plan, err)
	}
	crashed := g.inspect()
	crashed.State = "crashed"
	_, err := PlanReturn(t.Context(), g.host, crashed)
	wantError(t, err, "only while it is running or off")
}

func TestNoPlanForAMergeThatCannotBeExamined(t *testing.T) {
	for want, change := range map[string]func(*returnedGuest){
		"no such file":             func(g *returnedGuest) { must(g.t, os.Remove(g.note.Overlay)) },
		"does not name the format": (*returnedGuest).forgetFormat,
		"read the record":          func(g *returnedGuest) { makeUnreadable(g.t, string(ownFile(g.host, g.note.UUID))) },
		"is a directory":           func(g *returnedGuest) { makeUnreadable(g.t, g.addOverlay("1")) },
	} {
		t.Run(want, func(t *testing.T) {
			g := newReturnedGuest(t)
			change(g)
			_, err := PlanReturn(t.Context(), g.host, g.inspect())
			wantError(t, err, want)
		})
	}
}

func TestOnlyAnAutomaticMergeNeedsToKnowTheFreeSpace(t *testing.T) {
	if free, err := freeBytes(t.TempDir()); free == 0 || err != nil {
		t.Errorf("got %d free bytes and %v, want some", free, err)
	}
	_, err := freeBytes(t.TempDir() + "/missing")
	wantError(t, err, "no such file")

	g := newReturnedGuest(t)
	g.withQEMU()
	before := freeBytes
	t.Cleanup(func() { freeBytes = before })
	freeBytes = func(string) (uint64, error) { return 0, errStepFailed }
	wantError(t, g.runReturn(t.Context(), time.Hour), errStepFailed.Error())
	must(t, g.runReturn(t.Context(), 0))
}

func TestOverlayOnADeviceDoesNotGrow(t *testing.T) {
	g := newReturnedGuest(t)
	must(t, CheckGrowth(t.Context(), g.host, g.inspect(), "vda"))
	g.changeOwn(func(o *Own) { o.Block = true })
	must(t, CheckGrowth(t.Context(), g.host, g.inspect(), "vdb"))
	wantError(t, CheckGrowth(t.Context(), g.host, g.inspect(), "vda"), "an overlay on the block device "+g.own.Path)
}

func TestSessionOnlyComparesTheGuestsOwnImage(t *testing.T) {
	g := newReturnedGuest(t)
	disks := []Disk{{Target: "vda", Image: Image{Path: g.note.Overlay}}, {Target: "vdb", Backing: &Image{Path: "rbd:vms/b"}}}
	if err := SettleBases(t.Context(), g.host, g.inspect(), disks); disks[0].Base.Size != 0 || err != nil {
		t.Errorf("got %+v and %v, want a disk that is replicated without its base", disks[0], err)
	}
	must(t, os.Truncate(g.own.Aside, 1))
	if err := SettleBases(t.Context(), g.host, g.inspect(), disks); !isBaseChanged(err) {
		t.Errorf("got %v, want a changed base", err)
	}
	must(t, os.Remove(g.note.Overlay))
	wantError(t, SettleBases(t.Context(), g.host, g.inspect(), disks), g.note.Overlay)
}

func TestMissingOverlayIsNeitherReplicatedNorMerged(t *testing.T) {
	g := newOverlaidGuest(t)
	must(t, os.Remove(g.disk.Image.Path))
	_, err := g.replicate()
	wantError(t, err, g.disk.Image.Path)
	wantError(t, g.merge(true, nil), g.disk.Image.Path)

	g.disk.Backing.Path = "rbd:vms/a" // Such a base has no version.
	wantError(t, g.merge(true, errStepFailed), errStepFailed.Error())
}

func TestOverlayWithoutARecordReportsAFailedMerge(t *testing.T) {
	wantError(t, newOverlaidGuest(t).merge(true, errStepFailed), errStepFailed.Error())
}

func TestBaseKeepsItsRecordedVersion(t *testing.T) {
	g := newOverlaidGuest(t)
	first, err := g.replicate()
	must(t, err)
	g.replace(baseTime.Truncate(time.Second))
	if second, err := g.replicate(); second.Base != first.Base || first.Base == (wire.BaseVersion{}) || err != nil {
		t.Errorf("got %+v and %v, want %+v", second.Base, err, first.Base)
	}
}

func TestOverlayOnTheOwnImageIsListedWithTheOwnersName(t *testing.T) {
	g := newReturnedGuest(t)
	want := []string{g.own.Path}
	if got := CheckOverlays(t.Context(), g.host, g.inspect()); !slices.Equal(got.Bases, want) || !slices.Equal(got.Own, want) {
		t.Errorf("got %+v, want %q as a base and as an own image", got, want)
	}
	makeUnreadable(t, string(ownFile(g.host, g.note.UUID)))
	got := CheckOverlays(t.Context(), g.host, g.inspect())
	if len(got.Own) > 0 || !slices.Equal(got.Bases, []string{g.own.Aside}) || got.Unknown == nil {
		t.Errorf("got %+v, want a base of which nothing is known", got)
	}
}

func TestWhichDisksAreOverlaysOfHamgr(t *testing.T) {
	h, base := recordHost(t), writeImage(t, t.TempDir()+"/base")
	inCopy := func(name string) string { return writeImage(t, h.Images.Own+"/g1.u/"+name) }
	over := func(base, path string) string { writeQcow2(t, path, base); return path }
	unreadable := inCopy("5/vda.qcow2")
	makeUnreadable(t, unreadable)
	for name, c := range map[string]struct {
		path             string
		overlay, unknown bool
	}{
		"an overlay":           {over(base, inCopy("1/vda.qcow2")), true, false},
		"the owner's":          {over(base, t.TempDir()+"/vda.qcow2"), false, false},
		"a snapshot":           {over(base, inCopy("1/vda.snapshot")), false, false},
		"one without a base":   {over("", inCopy("2/vda.qcow2")), false, false},
		"one on top of a copy": {over(inCopy("3/vda.raw"), inCopy("4/vda.qcow2")), false, false},
		"an unreadable one":    {unreadable, false, true},
	} {
		i := virt.Info{UUID: "u", Domain: domainFromXML(t, "<devices>"+fileDisk("vda", c.path)+"</devices>")}
		if got := CheckOverlays(t.Context(), h, i); (len(got.Bases) > 0) != c.overlay || (got.Unknown != nil) != c.unknown {
			t.Errorf("%s: got %+v, want a base: %t, and an error: %t", name, got, c.overlay, c.unknown)
		}
	}
}

func TestMergeOfTheUserIsNoChangeOfTheBase(t *testing.T) {
	g := newReturnedGuest(t)
	must(t, os.Truncate(g.own.Aside, 1))
	i := g.inspect()
	i.Domain.Devices.Disks[0].Mirror = new(libvirtxml.DomainDiskMirror)
	if got := CheckOverlays(t.Context(), g.host, i); len(got.Changed) > 0 {
		t.Errorf("got %v, want no change", got.Changed[0])
	}
}

func TestDeviceBelowAnOverlayIsComparedBeforeAStart(t *testing.T) {
	g, sys := newReturnedGuest(t), t.TempDir()
	replaceForTest(t, &sysDirOf, func(string) (string, error) { return sys, nil })
	g.changeOwn(func(o *Own) { o.Block = true })
	must(t, errors.Join(os.WriteFile(sys+"/ro", []byte("1\n"), 0o600), g.Destroy(), CheckBasesOf(t.Context(), g.host, "mover")))
	must(t, os.WriteFile(sys+"/ro", []byte("0\n"), 0o600))
	if err := CheckBasesOf(t.Context(), g.host, "mover"); !isBaseChanged(err) || strings.Contains(err.Error(), "touch") {
		t.Errorf("got %v, want a changed base without the advice to set its time", err)
	}
}

func TestBasesAreUnknownWithoutLibvirt(t *testing.T) {
	h := withoutLibvirt(t, recordHost(t))
	wantError(t, CheckBasesOf(t.Context(), h, "mover"), virt.ErrClosed.Error())
	wantError(t, LeaveChangedOverlays(t.Context(), h, "mover"), virt.ErrClosed.Error())
}

func TestGuestContinuesFromItsChangedImageUnderItsName(t *testing.T) {
	start := func(t *testing.T) *returnedGuest {
		g := newReturnedGuest(t)
		text, tree, err := g.host.ReadDefinition(t.Context(), "mover")
		must(t, err)
		SetSource(tree.Devices("disk")[0], Image{Path: g.note.Overlay, Format: "qcow2"}, Image{Path: g.own.Aside, Format: "raw"})
		must(t, errors.Join(g.Destroy(), g.host.Redefine(t.Context(), "mover", text, tree.String()), os.Truncate(g.own.Aside, 3)))
		return g
	}
	t.Run("it is renamed", func(t *testing.T) {
		g := start(t)
		must(t, LeaveChangedOverlays(t.Context(), g.host, "mover"))
		if got := referencedPaths(g.inspectDefinition()); !slices.Equal(got, []string{g.own.Path}) {
			t.Errorf("got the images %q, want only %s", got, g.own.Path)
		}
		leftGuest{T: t}.wantData(g.own.Path, "dat")
	})
	for want, change := range map[string]func(*returnedGuest){
		"does not name the format":   (*returnedGuest).forgetFormat,
		"no record of the own image": func(g *returnedGuest) { g.changeOwn(func(o *Own) { o.Retired = true }) },
	} {
		t.Run(want, func(t *testing.T) {
			g := start(t)
			change(g)
			wantError(t, LeaveChangedOverlays(t.Context(), g.host, "mover"), want)
			g.wantDisk(false)
		})
	}
}

func TestNoPlanForADamagedImageOrATakenName(t *testing.T) {
	g := newReturnedGuest(t)
	g.left().restoreBackup()
	_, err := PlanReturn(t.Context(), g.host, g.inspect())
	wantError(t, err, errNameTaken.Error())

	g.changeOwn(func(o *Own) { o.Damage = "bad" })
	_, err = PlanReturn(t.Context(), g.host, g.inspect())
	wantError(t, err, "is damaged")
}

func TestBaseWithoutASourceHasItsNameFromTheOverlay(t *testing.T) {
	g := newReturnedGuest(t)
	i := g.inspect()
	i.Domain.Devices.Disks[0].BackingStore = new(libvirtxml.DomainDiskBackingStore)
	if got, err := ownOverlays(t.Context(), g.host, i); len(got) != 1 || got[0].known != g.own.Aside {
		t.Errorf("got %+v and %v, want an overlay on %s", got, err, g.own.Aside)
	}
}

func TestOnlyASetAsideBaseIsAnOwnImage(t *testing.T) {
	g := newReturnedGuest(t)
	g.changeOwn(func(o *Own) { o.IsAside = false })
	if o, err := readOverlayOf(t.Context(), g.host, g.inspect(), "vda", g.note.Overlay); o.own != (Own{}) || err != nil {
		t.Errorf("got %+v and %v, want no own image", o.own, err)
	}

	t.Log("A disk without a base does not depend on the record of the own images.")
	writeQcow2(t, g.note.Overlay, "")
	makeUnreadable(t, string(ownFile(g.host, g.note.UUID)))
	must(t, CheckOverlays(t.Context(), g.host, g.inspect()).Unknown)
}
