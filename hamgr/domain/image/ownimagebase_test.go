package image

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

// ownDevice returns a block device that has data but no identifier, and the file that holds that data.
func ownDevice(t *testing.T) (device, file string) {
	check.NeedRoot(t)
	file = t.TempDir() + "/backing"
	must(t, os.WriteFile(file, bytes.Repeat([]byte("data"), 1<<18), 0o600))
	output, err := exec.CommandContext(t.Context(), "losetup", "--find", "--show", file).Output()
	must(t, err)
	device = strings.TrimSpace(string(output))
	t.Cleanup(func() {
		must(t, new(Own).setReadOnly(context.Background(), device, false))
		must(t, exec.CommandContext(context.Background(), "losetup", "--detach", device).Run())
	})
	return device, file
}

// A QEMU that was killed leaves writes in the page cache. A resync would count on them.
func TestImageIsFlushedBeforeItCountsAsSetAside(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		g := leftFile(t)
		flushed := calls.pathsOf(t, "flush", func() { must(t, g.setAside()) })
		if i := slices.Index(flushed, g.own().Aside); i < 0 || !slices.Contains(flushed[i:], ownDir(g.h)) {
			t.Errorf("got the flushes %q, want the image before the record", flushed)
		}
	})
}

func TestCopyBelowASetAsideSnapshotIsInUse(t *testing.T) {
	snapshot, below := realTempDir(t)+"/web.snapshot", writeImage(t, realTempDir(t)+"/vda.raw")
	writeQcow2(t, snapshot, below)
	g := newLeftGuest(t, snapshot)
	g.replicate(Disk{Target: "vda", Image: Image{Path: snapshot, Format: "qcow2"}})
	for _, when := range []string{"before", "after"} {
		if used, err := InUse(t.Context(), g.h, []string{below}, g.uuid); !used || err != nil {
			t.Errorf("%s it is set aside: got %t and %v, want its backing file to be in use", when, used, err)
		}
		must(t, g.setAside())
	}
}

func TestDeviceWithAKernelsNameIsForgottenAfterAReboot(t *testing.T) {
	for name, c := range map[string]struct{ rebooted, linked, want bool }{
		"the same boot":         {want: true},
		"a reboot":              {rebooted: true},
		"a reboot, with a link": {rebooted: true, linked: true, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			path, _ := ownDevice(t)
			if link := t.TempDir() + "/by-partuuid"; c.linked {
				must(t, os.Symlink(path, link))
				path = link
			}
			g := newLeftGuest(t, path)
			if before := storage.BootID; c.rebooted {
				storage.BootID = func() string { return before() + "+" }
				defer func() { storage.BootID = before }()
			}
			must(t, g.setAside())
			if got := g.own().IsAside; got != c.want {
				t.Errorf("got set aside = %t, want %t", got, c.want)
			}
		})
	}
}

// The guest may have left it long ago, and the host may have a file system on it by now.
func TestDeviceThatAGuestLeftBeforeTheUpgradeStaysWritable(t *testing.T) {
	device, _ := ownDevice(t)
	g := newLeftGuest(t, device)
	must(t, ownFile(g.h, g.uuid).Remove())
	last := diskRecord{Disks: onVDA(device), Identities: map[string]storageid.ID{device: {Name: device}}}
	must(t, last.save(recordPath(g.h, "mover")))

	origins := map[string]core.Origin{"vda": {Path: device, Format: "raw"}}
	p := core.Protection{Order: core.Order{Domain: "mover", UUID: g.uuid, Origins: origins}}
	must(t, errors.Join(AdoptOwn(t.Context(), g.h, p, true), g.setAside()))
	must(t, os.WriteFile(device, make([]byte, 4096), 0o600))
}

// bothWays runs a test with and without the event that is described by trigger.
func bothWays(t *testing.T, trigger string, test func(t *testing.T, happens bool)) {
	t.Run("control", func(t *testing.T) { test(t, false) })
	t.Run(trigger, func(t *testing.T) { test(t, true) })
}

// leave records an image for a guest that is off, and sets it aside. The guest's definition is then removed.
func (g leftGuest) leave(name string, image Image) (uuid string, _ error) {
	g.Helper()
	var d *libvirt.Domain
	must(g.T, g.h.WithConnection(g.Context(), "define", func(c *libvirt.Connect) (err error) {
		d, err = c.DomainDefineXML(fmt.Sprintf(`<domain type='test'><name>%s</name><memory>1024</memory>
			<os><type>hvm</type></os><devices>%s</devices></domain>`, name, fileDisk("vda", image.Path)))
		return err
	}))
	defer func() { must(g.T, errors.Join(d.Undefine(), d.Free())) }()
	i, err := g.h.Inspect(g.Context(), name)
	must(g.T, err)
	must(g.T, RecordOwn(g.Context(), g.h, i, []Disk{{Target: "vda", Image: image}}, 1))
	return i.UUID, SetAside(g.Context(), g.h, i.UUID, g.runsFrom(onReplica))
}

// QEMU repairs the reference counts of such an image only when it opens it for writing, and not when a merge reopens it.
func TestNothingIsMergedIntoADirtyImage(t *testing.T) {
	bothWays(t, "power cut", func(t *testing.T, dirty bool) {
		g, path := leftGuest{T: t, h: moveHost(t)}, realTempDir(t)+"/web.qcow2"
		header := qcow2.Header{ClusterBits: 16, Size: 1 << 20}
		if dirty {
			header.Features = 1
		}
		must(t, os.WriteFile(path, header.Bytes(), 0o600))
		uuid, err := g.leave("web", Image{Path: path, Format: "qcow2"})
		must(t, err)

		refusal := BeginMerge(t.Context(), g.h, uuid, "vda")
		header, err = readImage(path+".hamgr-base", func(f *os.File) (qcow2.Header, error) { return qcow2.ReadHeader(f) })
		must(t, err)
		if refusal == nil && header.Features&1 != 0 {
			t.Error("got a merge into an image with stale reference counts, want a repair or a refusal")
		}
	})
}

// A drain moves the running clones first, and then the stopped guest whose image is their template.
func TestTemplateOfASetAsideImageKeepsItsName(t *testing.T) {
	bothWays(t, "the clone has left", func(t *testing.T, left bool) {
		g, dir := leftGuest{T: t, h: moveHost(t)}, realTempDir(t)
		writeQcow2(t, dir+"/golden.qcow2", "")
		writeQcow2(t, dir+"/clone.qcow2", dir+"/golden.qcow2")
		if left {
			_, err := g.leave("clone", Image{Path: dir + "/clone.qcow2", Format: "qcow2"})
			must(t, err)
		} else {
			defineNeighbour(t, g.h, fileDisk("vda", dir+"/clone.qcow2"))
		}

		_, _ = g.leave("golden", Image{Path: dir + "/golden.qcow2", Format: "qcow2"}) // It may refuse.
		if _, err := os.Stat(dir + "/golden.qcow2"); err != nil {
			t.Errorf("got %v, want the backing file of the clone's image in its place", err)
		}
	})
}

// Two hosts have an image of the guest after hamgr disks --move. It then goes from one to the overlay on the other.
func TestGuestOnAnotherHostsOverlayHasLeftItsImage(t *testing.T) {
	for name, o := range map[string]Own{
		"control: a local file": {Target: "vda", Path: "/vms/web.img", ID: storageid.ID{Mount: "/proc"}},
		"a logical volume":      {Target: "vda", Path: "/dev/vg/web", Block: true},
		"a file on a share":     {Target: "vda", Path: "/nfs/web.img", Shared: true},
	} {
		t.Run(name, func(t *testing.T) {
			now := filepath.Join(filepath.Dir(onReplica), storage.OwnOverlayName("vda"))
			if d := (Departure{Now: domainFromXML(t, "<devices>"+fileDisk("vda", now)+"</devices>")}); !d.hasLeft(o) {
				t.Error("got an outdated image that keeps its name, want it set aside")
			}
		})
	}
}

func TestWhichImagesCanHaveOverlays(t *testing.T) {
	sys := t.TempDir()
	for dir, uuid := range map[string]string{
		"thick": "LVM-a", "thick/slaves/sda": "", "mirrored": "LVM-b", "mirrored/slaves/dm-1": "LVM-b-rimage",
		"thin": "LVM-c", "thin/slaves/dm-2": "LVM-d-tpool\n", "nested/slaves/dm-3/slaves/dm-4": "LVM-e-vpool",
	} {
		must(t, errors.Join(os.MkdirAll(sys+"/"+dir+"/dm", 0o700), os.WriteFile(sys+"/"+dir+"/dm/uuid", []byte(uuid), 0o600)))
	}
	replaceForTest(t, &sysDirOf, func(path string) (string, error) { return sys + path, nil })
	volume := func(name string) Own { return Own{Path: "/" + name, Name: "/" + name, Block: true, Format: "raw"} }
	for name, c := range map[string]struct {
		o   Own
		fit bool
	}{
		"a file":                {Own{Path: "/thin", Name: "/thin", Format: "qcow2"}, true},
		"another format":        {Own{Path: "/a", Name: "/a", Format: "vmdk"}, false},
		"a thick volume":        {volume("thick"), true},
		"a mirrored volume":     {volume("mirrored"), true},
		"a thin volume":         {volume("thin"), false},
		"a volume on VDO":       {volume("nested"), false},
		"a ZFS volume or a LUN": {Own{Path: "/thick", Block: true, Format: "raw"}, false},
	} {
		if got := !c.o.MergesOnRequest(); got != c.fit {
			t.Errorf("%s: got %t (%s), want %t", name, got, c.o.unfitness(), c.fit)
		}
	}
}

func TestImageWithADataFileHasNoOverlay(t *testing.T) {
	for features, want := range map[uint64]string{0: "", 1 << 2: "its data is in another file"} {
		g, path := leftGuest{T: t, h: moveHost(t)}, realTempDir(t)+"/web.qcow2"
		must(t, os.WriteFile(path, qcow2.Header{Features: features}.Bytes(), 0o600))
		var err error
		if g.uuid, err = g.leave("web", Image{Path: path, Format: "qcow2"}); g.own().Unfit != want || err != nil {
			t.Errorf("got %q and %v, want %q", g.own().Unfit, err, want)
		}
	}
}

func TestSharedImageThatAnotherHostUsesStaysInPlace(t *testing.T) {
	for _, c := range []struct {
		shared, used bool
		err          error
		want         string
	}{{false, true, nil, ""}, {true, false, nil, ""}, {true, true, nil, ErrImageInUse.Error()}, {true, false, errTimeout, errTimeout.Error()}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			g := leftFile(t)
			g.changeOwn(func(o *Own) { o.Shared = c.shared })
			d := g.runsFrom(onReplica)
			d.UsedElsewhere = func(context.Context, Own) (bool, error) { return c.used, c.err }
			wantError(t, SetAside(t.Context(), g.h, g.uuid, d), c.want)
			if g.own().IsAside != (c.want == "") {
				t.Errorf("got %+v, want it set aside only without an error", g.own())
			}
		})
	}
}

func TestProcessKeepsAFileThatHasLostItsName(t *testing.T) {
	path := writeImage(t, t.TempDir()+"/template")
	opened, err := os.Open(path)
	must(t, err)
	defer opened.Close()
	must(t, os.Rename(writeImage(t, path+".new"), path))
	files, err := FilesOpenIn(os.Getpid())
	must(t, err)
	replacement, err := os.Open(path)
	must(t, err)
	defer replacement.Close()
	if !files.Has(opened) || files.Has(replacement) {
		t.Errorf("got %t for the open file and %t for its replacement, want only the first", files.Has(opened), files.Has(replacement))
	}
	_, err = FilesOpenIn(-1)
	wantError(t, err, "no such file")
}

func TestOnlyTheHeaderOfAPlainQcow2ImageNamesADataFile(t *testing.T) {
	path := realTempDir(t) + "/web"
	must(t, os.WriteFile(path, qcow2.Header{Features: 1 << 2}.Bytes(), 0o600))
	encrypted := strings.Replace(fileDisk("vda", path), "<target", "<encryption format='luks'/><target", 1)
	for _, c := range []struct{ xml, path, format, want string }{
		{fileDisk("vda", path), path, "raw", ""},
		{encrypted, path, "qcow2", "only the guest's definition says how to read it"},
		{fileDisk("vda", path), writeImage(t, path+".short"), "qcow2", ""},
	} {
		h := recordHost(t)
		must(t, recordSession(t, h, c.xml, Disk{Target: "vda", Image: Image{Path: c.path, Format: c.format}}))
		if got := recordedImages(t, h, "u")[0].Unfit; got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// A volume may be inactive, so each check looks at it again.
func TestVolumeThatWasEverSeenToBeThinStaysUnfit(t *testing.T) {
	sys := t.TempDir()
	must(t, errors.Join(os.Mkdir(sys+"/dm", 0o700), os.WriteFile(sys+"/dm/uuid", []byte("LVM-a-tpool"), 0o600)))
	for name, look := range map[string]func(leftGuest){
		"a departure":       func(g leftGuest) { must(g.T, g.setAside()) },
		"the regular check": func(g leftGuest) { g.tidy(true) },
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			g.changeOwn(func(o *Own) { o.Block = true })
			for i, failure := range []error{errStepFailed, nil, errStepFailed} {
				replaceForTest(t, &sysDirOf, func(string) (string, error) { return sys, failure })
				if look(g); (g.own().Unfit != "") != (i > 0) {
					t.Errorf("look %d: got %+v", i, g.own())
				}
			}
		})
	}
}
