package image

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// leftGuest is the guest "mover", which has been replicated from an own image, and has then left this host.
type leftGuest struct {
	*testing.T
	h          *virt.Host
	domain     *libvirt.Domain
	uuid, path string
}

const onReplica = "/disks/mover.uuid/7/vda.raw"

func newLeftGuest(t *testing.T, path string) leftGuest {
	g := leftGuest{T: t, h: moveHost(t), path: path}
	g.domain = startGuest(t, g.h, strings.Replace(fileDisk("vda", path), "<source", "<driver type='raw'/><source", 1))
	g.uuid = g.replicate(Disk{Target: "vda", Image: Image{Path: path, Format: "raw"}})
	must(t, g.domain.Destroy())
	return g
}

func leftFile(t *testing.T) leftGuest {
	return newLeftGuest(t, writeImage(t, realTempDir(t)+"/web.img"))
}

func (g leftGuest) replicate(disks ...Disk) (uuid string) {
	i, err := g.h.Inspect(g.Context(), "mover")
	must(g.T, err)
	must(g.T, RecordOwn(g.Context(), g.h, i, disks, 1))
	return i.UUID
}

func (g leftGuest) runsFrom(path string) Departure {
	now := domainFromXML(g.T, "<devices>"+fileDisk("vda", path)+"</devices>")
	return Departure{Now: now, Holds: func() bool { return true }}
}

func (g leftGuest) setAside() error { return SetAside(g.Context(), g.h, g.uuid, g.runsFrom(onReplica)) }
func (g leftGuest) reclaim() error  { return Reclaim(g.Context(), g.h, "mover") }

func (g leftGuest) giveBack() error {
	_, err := GiveBack(g.Context(), g.h, g.uuid, "vda", false)
	return err
}

func (g leftGuest) tidy(protected bool) []Own {
	g.Helper()
	taken, err := TidyOwn(g.Context(), g.h, g.uuid, func() bool { return protected }, func() bool { return !protected })
	must(g.T, err)
	return taken
}

func (g leftGuest) own() Own {
	g.Helper()
	images, err := OwnImages(g.h, g.uuid)
	must(g.T, err)
	return images["vda"]
}

func (g leftGuest) wantData(path, want string) {
	g.Helper()
	if got, err := os.ReadFile(path); string(got) != want || err != nil {
		g.Fatalf("%s: got %q and %v, want %q", path, got, err, want)
	}
}

func (g leftGuest) wantCheck(want storageid.State) {
	g.Helper()
	if got := g.own().Check(g.Context()); got.State != want {
		g.Fatalf("got %v (%v), want %v", got.State, got.Err, want)
	}
}

// wantAside checks that nothing has the owner's name, and that the data is intact.
func (g leftGuest) wantAside() {
	g.Helper()
	if _, err := os.Lstat(g.own().Name); !errors.Is(err, fs.ErrNotExist) {
		g.Fatalf("got %v for %s, want nothing there", err, g.path)
	}
	g.wantData(g.own().Aside, "data")
	g.wantCheck(storageid.Present)
}

func (g leftGuest) wantFiles(want ...string) {
	g.Helper()
	if got, _ := fs.Glob(os.DirFS(filepath.Dir(g.path)), "*"); !slices.Equal(got, want) {
		g.Fatalf("got the files %q, want %q", got, want)
	}
}

func (g leftGuest) wantNoRecord() {
	g.Helper()
	if uuids, err := GuestsWithOwn(g.h); len(uuids) > 0 || err != nil {
		g.Fatalf("got the records %q and %v, want none", uuids, err)
	}
}

// overlay puts an overlay on the set-aside image, in a copy from which the guest has run.
func (g leftGuest) overlay() string {
	dir := filepath.Join(g.h.Images.Own, "mover."+g.uuid, "7")
	must(g.T, os.MkdirAll(dir, 0o700))
	must(g.T, storage.Record(dir, "vda.qcow2"))
	writeQcow2(g.T, dir+"/vda.qcow2", g.own().Aside)
	return dir + "/vda.qcow2"
}

func TestOwnImageIsSetAsideAndGivenBack(t *testing.T) {
	g := leftFile(t)
	must(t, g.setAside())
	stamp := g.own().Stamp
	must(t, g.setAside())
	g.wantAside()
	g.wantFiles("web.img.hamgr-base")
	if g.own().Stamp != stamp {
		t.Error("setting it aside again has changed its stamp")
	}

	must(t, BeginMerge(t.Context(), g.h, g.uuid, "vda"))
	must(t, os.WriteFile(g.own().Aside, []byte("merged"), 0o600))
	g.wantCheck(storageid.Present)
	must(t, errors.Join(g.giveBack(), g.giveBack()))
	g.wantData(g.path, "merged")
	g.wantFiles("web.img")

	g.replicate(Disk{Target: "vda", Image: Image{Path: g.path, Format: "raw"}})
	must(t, g.setAside())
	g.wantFiles("web.img.hamgr-base")
	g.wantData(g.own().Aside, "merged")
	if o := g.own(); o.Stamp == stamp || o.Mixed || o.Path != g.path {
		t.Errorf("got %+v, want a whole image with a new stamp", o)
	}

	must(t, g.giveBack())
	g.tidy(false)
	g.wantFiles("web.img")
	g.wantNoRecord()
}

func TestOwnImageStaysInPlace(t *testing.T) {
	for name, c := range map[string]struct {
		change func(leftGuest, *Departure)
		want   error
	}{
		"its previous QEMU runs": {func(g leftGuest, _ *Departure) { must(g.T, g.domain.Create()) }, ErrImageInUse},
		"another guest has it as a template": {func(g leftGuest, _ *Departure) {
			clone := g.TempDir() + "/clone.qcow2"
			writeQcow2(g.T, clone, g.path)
			must(g.T, g.h.WithConnection(g.Context(), "define", func(c *libvirt.Connect) error {
				d, err := c.DomainDefineXML(`<domain type='test'><name>clone</name><memory>1024</memory>
					<os><type>hvm</type></os><devices>` + fileDisk("vda", clone) + `</devices></domain>`)
				g.Cleanup(func() { must(g.T, errors.Join(d.Undefine(), d.Free())) })
				return err
			}))
		}, ErrImageInUse},
		"a tool has locked it": {func(g leftGuest, _ *Departure) {
			f, err := os.Open(g.path)
			must(g.T, err)
			g.Cleanup(func() { f.Close() })
			must(g.T, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 100, Len: 1}))
		}, ErrImageInUse},
		"another file has its name": {change: func(g leftGuest, _ *Departure) {
			must(g.T, os.Rename(writeImage(g.T, g.path+".new"), g.path))
		}},
		"the guest has come back meanwhile": {change: func(_ leftGuest, d *Departure) { d.Holds = func() bool { return false } }},
		"the guest is here and uses it": {change: func(g leftGuest, d *Departure) {
			*d = g.runsFrom(g.path)
			d.Here = true
		}},
		"another host uses it on a share": {change: func(g leftGuest, d *Departure) {
			g.replicate(Disk{Target: "vda", Image: Image{Path: g.path}, Shared: "NFS"})
			*d = g.runsFrom("/other/mount/web.img")
		}},
		"it is the base of an overlay on a share": {change: func(g leftGuest, _ *Departure) {
			g.replicate(Disk{Target: "vda", Image: Image{Path: g.h.Images.Own + "/g/3/vda.qcow2"}, Backing: &Image{Path: g.path}})
		}},
		"it was detached before the guest left": {change: func(g leftGuest, _ *Departure) { g.replicate() }},
	} {
		t.Run(name, func(t *testing.T) {
			g := leftFile(t)
			d := g.runsFrom(onReplica)
			c.change(g, &d)
			if err := SetAside(t.Context(), g.h, g.uuid, d); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			g.wantFiles("web.img")
			g.wantData(g.path, "data")
		})
	}
}

func TestOwnImageWithAnAwkwardName(t *testing.T) {
	for name, prepare := range map[string]func(t *testing.T, dir string) string{
		"the longest name": func(t *testing.T, dir string) string { return writeImage(t, dir+"/a"+strings.Repeat("é", 127)) },
		"a link": func(t *testing.T, dir string) string {
			must(t, os.Symlink(writeImage(t, dir+"/real/web.img"), dir+"/link"))
			return dir + "/link"
		},
		"a taken set-aside name": func(t *testing.T, dir string) string {
			must(t, os.WriteFile(dir+"/web.img.hamgr-base", []byte("older"), 0o600))
			t.Cleanup(func() { leftGuest{T: t}.wantData(dir+"/web.img.hamgr-base", "older") })
			return writeImage(t, dir+"/web.img")
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newLeftGuest(t, prepare(t, realTempDir(t)))
			must(t, g.setAside())
			g.wantAside()
			must(t, g.reclaim())
			g.wantData(g.path, "data")
		})
	}
}

func TestOwnImageInAReadOnlyDirectory(t *testing.T) {
	check.NeedRoot(t)
	dir := realTempDir(t)
	must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, ""))
	t.Cleanup(func() { must(t, unix.Unmount(dir, 0)) })
	g := newLeftGuest(t, writeImage(t, dir+"/web.img"))
	must(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	wantError(t, g.setAside(), "read-only file system")
	g.wantCheck(storageid.Changed)
	must(t, g.reclaim())
	g.wantData(g.path, "data")
}

func TestRelativeTemplateBehindALinkIsNoBase(t *testing.T) {
	dir := realTempDir(t)
	writeQcow2(t, writeImage(t, dir+"/real/web.qcow2"), "template.qcow2")
	must(t, os.Symlink(dir+"/real/web.qcow2", dir+"/link"))
	for path, fits := range map[string]bool{dir + "/link": false, dir + "/real/web.qcow2": true} {
		o := Own{Path: path, Format: "qcow2"}
		must(t, o.identify(t.Context()))
		if (o.Unfit == "") != fits {
			t.Errorf("%s: got %q, want it to fit: %t", path, o.Unfit, fits)
		}
	}
}

func TestLostGuestBootsFromItsSetAsideImage(t *testing.T) {
	g := leftFile(t)
	defined := func() string {
		images, err := Defined(t.Context(), g.h, "mover", g.uuid)
		must(t, err)
		return images["vda"].Path
	}
	must(t, g.setAside())
	g.wantData(defined(), "data")
	must(t, g.reclaim())
	g.wantData(g.path, "data")

	must(t, g.setAside())
	overlay := g.overlay()
	wantError(t, g.reclaim(), overlay)
	must(t, os.Remove(overlay))

	must(t, BeginMerge(t.Context(), g.h, g.uuid, "vda"))
	must(t, EndMerge(t.Context(), g.h, g.uuid, "vda"))
	wantError(t, g.reclaim(), "a merge into it is unfinished")
	if got := defined(); got != g.path {
		t.Errorf("got %s, want the missing name for a half-merged image", got)
	}
	g.wantAside()
}

func TestAbandonedMergeEndsWhenTheGuestLeaves(t *testing.T) {
	g := leftFile(t)
	must(t, g.setAside())
	must(t, BeginMerge(t.Context(), g.h, g.uuid, "vda"))
	must(t, os.WriteFile(g.own().Aside, []byte("half merged"), 0o600))
	must(t, g.setAside())
	g.wantCheck(storageid.Present)
	if o := g.own(); o.Merging || !o.Mixed {
		t.Errorf("got %+v, want a mixed image that no merge writes to", o)
	}
}

func TestOwnerChangesASetAsideImage(t *testing.T) {
	start := func(t *testing.T) leftGuest {
		g := leftFile(t)
		must(t, g.setAside())
		return g
	}
	t.Run("deletes the file", func(t *testing.T) {
		g := start(t)
		must(t, os.Remove(g.own().Aside))
		g.wantCheck(storageid.Gone)
		g.tidy(true)
		g.wantCheck(storageid.Gone)
		g.tidy(false)
		g.wantFiles()
		g.wantNoRecord()
	})
	t.Run("writes to the file", func(t *testing.T) {
		g := start(t)
		must(t, os.Chtimes(g.own().Aside, time.Time{}, time.Now().Add(time.Hour)))
		g.wantCheck(storageid.Changed)
		wantError(t, BeginMerge(t.Context(), g.h, g.uuid, "vda"), "has changed since it was set aside")
	})
	t.Run("restores a backup over the name", func(t *testing.T) {
		g := start(t)
		g.restoreBackup()
		if taken := g.tidy(true); len(taken) != 1 {
			t.Errorf("got %+v, want the name to be reported", taken)
		}
		must(t, g.reclaim())
		if o, err := GiveBack(t.Context(), g.h, g.uuid, "vda", false); o.nameInUse() != g.path+".hamgr-base" || err != nil {
			t.Errorf("got %+v and %v, want the set-aside name", o, err)
		}
		g.wantData(g.path, "backup")

		g.replicate(Disk{Target: "vda", Image: Image{Path: g.own().Aside}})
		must(t, g.setAside())
		g.wantFiles("web.img", "web.img.hamgr-base")
		g.wantData(g.own().Location(), "data")
	})
	t.Run("renames it back", func(t *testing.T) {
		g := start(t)
		must(t, os.Rename(g.own().Aside, g.path))
		g.tidy(false)
		must(t, g.setAside())
		g.tidy(false)
		g.wantData(g.path, "data")
		g.wantNoRecord()
	})
}

// Each change is followed by a flush, so failing every call from one on leaves what a crash at that step would.
func TestOwnImageSurvivesACrashAtEachStep(t *testing.T) {
	merged := func(g leftGuest) error {
		return errors.Join(g.setAside(), BeginMerge(g.Context(), g.h, g.uuid, "vda"))
	}
	inPlace := func(g leftGuest) { g.wantData(g.path, "data") }
	withInterceptor(t, func(calls *interceptor) {
		for name, c := range map[string]struct {
			before, crashes, after func(leftGuest) error
			want                   func(leftGuest)
		}{
			"setting aside is repeated":  {nil, leftGuest.setAside, leftGuest.setAside, leftGuest.wantAside},
			"the guest is lost":          {nil, leftGuest.setAside, leftGuest.reclaim, inPlace},
			"giving back is repeated":    {merged, leftGuest.giveBack, leftGuest.giveBack, inPlace},
			"the start is repeated":      {leftGuest.setAside, leftGuest.reclaim, leftGuest.reclaim, inPlace},
			"the guest starts elsewhere": {leftGuest.setAside, leftGuest.reclaim, leftGuest.setAside, leftGuest.wantAside},
		} {
			for step, crashed := int32(1), true; crashed; step++ {
				crashed = false
				t.Run(fmt.Sprint(name, "/", step), func(t *testing.T) {
					g := leftFile(t)
					if c.before != nil {
						must(t, c.before(g))
					}
					var count atomic.Int32
					calls.during(t, func(inject.Call) unix.Errno {
						if count.Add(1) >= step {
							return unix.EIO
						}
						return 0
					}, func() { _ = c.crashes(g) })
					crashed = count.Load() >= step

					g.tidy(true)
					must(t, c.after(g))
					c.want(g)
				})
			}
		}
	})
}

// After a power cut, the record must know the new name, and must not claim a rename that was lost.
func TestSettingAsideFlushesInOrder(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		g := leftFile(t)
		dirs := slices.DeleteFunc(calls.pathsOf(t, "flush", func() { must(t, g.setAside()) }), func(path string) bool {
			return path != ownDir(g.h) && path != filepath.Dir(g.path)
		})
		if want := []string{ownDir(g.h), filepath.Dir(g.path), ownDir(g.h)}; !slices.Equal(slices.Compact(dirs), want) {
			t.Errorf("got the flushes %q, want %q", dirs, want)
		}
	})
}

func TestOwnDeviceIsReadOnlyWhileItIsSetAside(t *testing.T) {
	check.NeedRoot(t)
	file := t.TempDir() + "/backing"
	must(t, os.WriteFile(file, bytes.Repeat([]byte("data"), 1<<18), 0o600))
	output, err := exec.CommandContext(t.Context(), "losetup", "--find", "--show", file).Output()
	must(t, err)
	device := strings.TrimSpace(string(output))
	t.Cleanup(func() {
		must(t, new(Own).setReadOnly(context.Background(), device, false))
		must(t, exec.CommandContext(context.Background(), "losetup", "--detach", device).Run())
	})
	write := func() error { return os.WriteFile(device, make([]byte, 1<<20), 0o600) }
	if CanSetAside(t.Context(), device) || !CanSetAside(t.Context(), file) || CanSetAside(t.Context(), cephA) {
		t.Error("want only the file to be renamable")
	}

	g := newLeftGuest(t, device)
	must(t, g.setAside())
	g.wantCheck(storageid.Present)
	wantError(t, write(), "not permitted")
	must(t, g.reclaim())
	must(t, g.setAside())

	must(t, new(Own).setReadOnly(t.Context(), device, false))
	g.tidy(true)
	must(t, write())
}

func TestWhichNamesOfALogicalVolumeCanBeSetAside(t *testing.T) {
	sys := t.TempDir()
	must(t, os.Mkdir(sys+"/dm", 0o700))
	for _, c := range []struct{ uuid, mapped, name, want string }{
		{"LVM-a", "vg--a-web--1", "/dev/vg-a/web-1", "/dev/vg-a/web-1"},
		{"LVM-a", "vg-web", "/dev/mapper/vg-web", "/dev/vg/web"},
		{"LVM-a", "vg-web", "/dev/disk/by-id/dm-name-vg-web", "/dev/vg/web"},
		{"LVM-a", "vg-web", "/dev/disk/by-id/dm-uuid-LVM-a", ""},
		{"LVM-a-real", "vg-web-real", "/dev/mapper/vg-web-real", ""},
		{"mpath-36", "san-a", "/dev/mapper/san-a", ""},
	} {
		must(t, os.WriteFile(sys+"/dm/uuid", []byte(c.uuid+"\n"), 0o600))
		must(t, os.WriteFile(sys+"/dm/name", []byte(c.mapped+"\n"), 0o600))
		if got := logicalVolume(sys, []string{c.name, "/dev/dm-3"}); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestImagesOfAnEarlierReleaseAreAdopted(t *testing.T) {
	for name, c := range map[string]struct{ returned, definedByOwner, shared, want bool }{
		"the guest last ran from it":          {want: true},
		"the guest has returned to a copy":    {returned: true, definedByOwner: true, want: true},
		"a namesake on another host":          {returned: true},
		"the base of an overlay on the share": {definedByOwner: true, shared: true},
	} {
		t.Run(name, func(t *testing.T) {
			g := leftFile(t)
			must(t, ownFile(g.h, g.uuid).Remove())
			id, err := storageid.Identify(t.Context(), g.path)
			must(t, err)
			last := diskRecord{Disks: onVDA(g.path), Identities: map[string]storageid.ID{g.path: id}}
			if c.returned {
				last = diskRecord{Disks: onVDA(writeImage(t, g.h.Images.Own+"/g/3/vda.raw"))}
			}
			must(t, last.save(recordPath(g.h, "mover")))
			if c.shared {
				g.h.Images.Shared = []string{filepath.Dir(g.path)}
			}

			origins := map[string]core.Origin{"vda": {Path: g.path, Format: "raw"}}
			p := core.Protection{Order: core.Order{Domain: "mover", UUID: g.uuid, Origins: origins}}
			must(t, AdoptOwn(t.Context(), g.h, p, c.definedByOwner))
			must(t, g.setAside())
			if !c.want {
				g.wantFiles("web.img")
				return
			}
			g.wantAside()
			if g.own().Unfit == "" {
				t.Error("an overlay may lie on it")
			}
		})
	}
}

func TestMovedDiskReplacesItsSetAsideImage(t *testing.T) {
	for _, obsolete := range []bool{true, false} {
		t.Run(fmt.Sprint(obsolete), func(t *testing.T) {
			g := leftFile(t)
			must(t, g.setAside())
			to := destination{dir: filepath.Dir(g.path), taken: map[string]bool{}}
			origins := map[string]core.Origin{"vda": {Path: g.path, Format: "raw"}}
			m := apiv1.MovedDisk{Target: "vda"}
			m.To, _ = chooseFile(to.dir, "mover-vda", origins["vda"], to.taken)
			i, err := g.h.Inspect(t.Context(), "mover")
			must(t, err)
			_, err = fileStore{g.h}.create(t.Context(), m, i.Domain)
			must(t, errors.Join(err, g.domain.Create()))

			must(t, RetireOwn(t.Context(), g.h, g.uuid, m, func(Own) bool { return obsolete }))
			g.wantData(g.path, "")
			if obsolete {
				g.wantFiles("web.img")
				g.wantNoRecord()
			} else {
				g.wantData(g.path+".hamgr-base", "data")
			}
		})
	}
}
