package image

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/inject"
)

var baseTime = time.Date(2026, 3, 4, 5, 6, 7, 123456789, time.UTC)

// overlaidGuest is a running guest with an overlay that has no record yet, as older releases leave it.
type overlaidGuest struct {
	*libvirt.Domain
	t    *testing.T
	host *virt.Host
	disk Disk
	base string
}

func newOverlaidGuest(t *testing.T) overlaidGuest {
	g := overlaidGuest{t: t, host: moveHost(t), base: writeImage(t, t.TempDir()+"/base.img")}
	g.touch(baseTime)
	path := writeImage(t, g.host.Images.Own+"/mover.u/1/vda.qcow2")
	must(t, os.WriteFile(path, qcow2.Header{BackingFile: g.base, BackingFormat: "vmdk"}.Bytes(), 0o600))
	must(t, os.Truncate(path, 4096))
	g.disk = Disk{Target: "vda", Image: Image{Path: path}, Backing: &Image{Path: g.base}}
	overlay := strings.Replace(fileDisk("vda", path), "<source", "<driver type='qcow2'/><source", 1)
	g.Domain = startGuest(t, g.host, fileDisk("vdb", "/plain.raw")+overlay)
	return g
}

func (g overlaidGuest) touch(to time.Time) { must(g.t, os.Chtimes(g.base, to, to)) }

// replace puts another file with the same data in the place of the base.
func (g overlaidGuest) replace(modified time.Time) {
	must(g.t, os.Rename(writeImage(g.t, g.base+".new"), g.base))
	g.touch(modified)
}

// replicate begins a session, and returns the disk as its backup host knows it.
func (g overlaidGuest) replicate() (wire.Disk, error) {
	disks := []Disk{{Target: "vdb"}, g.disk}
	err := SettleBases(g.t.Context(), g.host, virt.Info{Name: "mover", UUID: "u"}, disks)
	return wire.Disk{Target: "vda", Backing: &wire.Image{File: g.base}, Base: wire.BaseVersion(disks[1].Base)}, err
}

func (g overlaidGuest) check() Overlays {
	i, err := g.host.Inspect(g.t.Context(), "mover")
	must(g.t, err)
	return CheckOverlays(g.t.Context(), g.host, i)
}

func (g overlaidGuest) merge(ends bool, result error) error {
	merge := func() error {
		must(g.t, os.WriteFile(g.base, []byte("merged data"), 0o600))
		return result
	}
	return whileMerging(g.t.Context(), "mover", g.disk, merge, func() bool { return ends })
}

func isBaseChanged(err error) bool {
	_, changed := errors.AsType[*BaseChangedError](err)
	return changed
}

func TestOnlyAChangedBaseStopsAGuest(t *testing.T) {
	for name, c := range map[string]struct {
		event   func(overlaidGuest)
		changed bool
	}{
		"nothing":               {func(overlaidGuest) {}, false},
		"a new mode":            {func(g overlaidGuest) { must(g.t, os.Chmod(g.base, 0o640)) }, false},
		"a copy with its times": {func(g overlaidGuest) { g.replace(baseTime) }, false},
		"a coarser time":        {func(g overlaidGuest) { g.replace(baseTime.Truncate(time.Second)) }, false},
		"a later write":         {func(g overlaidGuest) { g.touch(baseTime.Add(time.Millisecond)) }, true},
		"a restored backup":     {func(g overlaidGuest) { g.replace(baseTime.Add(-time.Hour)) }, true},
		"another size":          {func(g overlaidGuest) { must(g.t, os.Truncate(g.base, 9)); g.touch(baseTime) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newOverlaidGuest(t)
			replica, err := g.replicate()
			must(t, err)
			c.event(g)

			_, session := g.replicate()
			found := g.check()
			must(t, CheckBasesOf(t.Context(), g.host, "mover")) // It runs already.
			must(t, g.Destroy())
			for _, step := range []struct {
				name string
				err  error
			}{
				{"session", session},
				{"failover", CheckBases(t.Context(), "mover", wire.Disk{}, replica)},
				{"start", CheckBasesOf(t.Context(), g.host, "mover")},
				{"merge", g.merge(true, nil)},
			} {
				if isBaseChanged(step.err) != c.changed || !c.changed && step.err != nil {
					t.Errorf("%s: got %v, want a refusal: %v", step.name, step.err, c.changed)
				}
			}
			if (len(found.Changed) == 1) != c.changed || len(found.Bases) != 1 || found.Unknown != nil {
				t.Errorf("got %+v, want one base that has changed: %v", found, c.changed)
			}
			if data, _ := os.ReadFile(g.base); c.changed == strings.HasPrefix(string(data), "merged") {
				t.Errorf("got %q in the base, want a merge: %v", data, !c.changed)
			}
		})
	}
}

func TestRecordWithACoarseTimeFits(t *testing.T) {
	coarse := storage.BaseRecord{BaseVersion: wire.BaseVersion{Modified: baseTime.Truncate(time.Second).UnixNano()}}
	if !baseFits(coarse, wire.BaseVersion{Modified: baseTime.UnixNano()}) {
		t.Error("got a change, want none")
	}
}

func TestUnreachableBaseHasNotChanged(t *testing.T) {
	g := newOverlaidGuest(t)
	replica, err := g.replicate()
	must(t, errors.Join(err, os.Remove(g.base), g.Destroy()))
	must(t, CheckBases(t.Context(), "mover", replica))
	must(t, CheckBasesOf(t.Context(), g.host, "mover"))
	must(t, CheckBasesOf(t.Context(), g.host, "none"))
	if found := g.check(); found.Unknown == nil || len(found.Changed) > 0 {
		t.Errorf("got %+v, want an unknown result", found)
	}
	wantError(t, g.merge(true, nil), "examine "+g.base)

	_, replica.Backing.File = stalledImage(t)
	ctx, _ := stalledImage(t)
	must(t, CheckBases(ctx, "mover", replica))

	must(t, os.Remove(g.disk.Image.Path))
	if found := g.check(); found.Unknown != nil || len(found.Bases) > 0 {
		t.Errorf("got %+v for a deleted overlay, want nothing", found)
	}
}

func TestDeviceHasNoVersion(t *testing.T) {
	if v, err := versionOfBase(t.Context(), os.DevNull); err != nil || v != (wire.BaseVersion{}) {
		t.Errorf("got %+v and %v, want no version", v, err)
	}
}

func TestOverlayOfAStoppedGuestGetsItsRecord(t *testing.T) {
	g := newOverlaidGuest(t)
	must(t, g.Destroy())
	must(t, CheckBasesOf(t.Context(), g.host, "mover"))
	g.touch(baseTime.Add(time.Hour))
	err := CheckBasesOf(t.Context(), g.host, "mover")
	wantError(t, err, "hamgr disks mover --keep-older")
	wantError(t, err, "touch -m -d @1772600767.123456789 "+g.base)

	must(t, os.Truncate(g.base, 1))
	if err := CheckBasesOf(t.Context(), g.host, "mover"); err == nil || strings.Contains(err.Error(), "touch") {
		t.Errorf("got %v, want a refusal without the advice to set the time", err)
	}
}

func TestOwnMergeIsNoChangeOfTheBase(t *testing.T) {
	for name, end := range map[string]func(overlaidGuest){
		"the job fails": func(g overlaidGuest) { wantError(g.t, g.merge(true, errStepFailed), errStepFailed.Error()) },
		"the guest stops": func(g overlaidGuest) {
			must(g.t, errors.Join(g.merge(false, nil), g.Destroy(), CheckBasesOf(g.t.Context(), g.host, "mover")))
		},
		"it is protected again": func(g overlaidGuest) {
			must(g.t, g.merge(false, nil))
			_, err := g.replicate()
			must(g.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newOverlaidGuest(t)
			_, err := g.replicate()
			must(t, errors.Join(err, g.merge(false, nil)))
			g.touch(baseTime.Add(time.Minute)) // The job continues without a daemon.
			end(g)
			if found := g.check(); len(found.Changed) > 0 || found.Unknown != nil {
				t.Errorf("got %+v after the merge, want no change", found)
			}
			g.touch(baseTime.Add(time.Hour))
			if err := g.merge(true, nil); !isBaseChanged(err) {
				t.Errorf("got %v after a later write, want a refusal", err)
			}
		})
	}
}

func TestInterruptedMergeExcusesNoOtherFile(t *testing.T) {
	g := newOverlaidGuest(t)
	_, err := g.replicate()
	must(t, errors.Join(err, g.merge(false, nil)))
	g.replace(baseTime.Add(time.Hour))
	if err := g.merge(true, nil); !isBaseChanged(err) {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestGuestCanContinueFromItsChangedBase(t *testing.T) {
	g := newOverlaidGuest(t)
	leave := func() error { return LeaveChangedOverlays(t.Context(), g.host, "mover") }
	_, err := g.replicate()
	must(t, errors.Join(err, leave()))
	g.touch(baseTime.Add(time.Hour))
	wantError(t, leave(), "still running")

	must(t, errors.Join(g.Destroy(), leave()))
	defined, err := virt.ParseDomain(g.Domain, libvirt.DOMAIN_XML_INACTIVE)
	must(t, err)
	images := writableImages(defined)
	if images["vda"] != (Image{Path: g.base, Format: "vmdk"}) || images["vdb"].Path != "/plain.raw" {
		t.Errorf("got %+v, want the base in place of the overlay", images)
	}
	if kept, _ := filepath.Glob(g.disk.Image.Path); len(kept) != 1 {
		t.Error("got no overlay, want it kept")
	}
}

func TestAdviceForAChangedVolume(t *testing.T) {
	wantError(t, &BaseChangedError{Base: "/dev/vg/web-hamgr-base"}, "run lvchange -pr /dev/vg/web-hamgr-base")
}

func TestUnreadableRecordOfABaseIsNotMissing(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		interceptAlso(unix.SYS_GETXATTR, "attribute", 0)
		g := newOverlaidGuest(t)
		calls.failing(t, inject.Call{Name: "attribute", Path: g.disk.Image.Path}, func() {
			wantError(t, g.check().Unknown, "read the record of the base")
		})
	})
}
