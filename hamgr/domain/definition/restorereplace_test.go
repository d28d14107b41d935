package definition

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beevik/etree"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// replaceBed is a restoreBed whose guest has two raw images and a snapshot, and is about to be rolled back.
type replaceBed struct {
	*restoreBed
	own, restored map[string]string
	rollback      *RestorePlan
}

func newReplaceBed(t *testing.T) *replaceBed {
	b := &replaceBed{restoreBed: newRestoreBed(t), own: map[string]string{}, restored: map[string]string{}}
	b.host.Images.Own, b.from.Targets = filepath.Join(b.dir, "own"), []string{"vda", "vdb"}
	for _, target := range b.from.Targets {
		b.own[target], b.restored[target] = filepath.Join(b.dir, target+".img"), filepath.Join(b.dir, "new-"+target+".raw")
		check.Must(t, os.WriteFile(b.own[target], []byte("Friday"), 0o600))
		check.Must(t, os.Chmod(b.own[target], 0o640))
		check.Must(t, os.WriteFile(b.restored[target], []byte("Monday"), 0o600))
	}
	second := "<disk type='file'><driver type='raw'/><source file='" + b.own["vdb"] + "'/><target dev='vdb'/></disk>"
	b.from.XML = strings.Replace(b.xml(b.nvram, second), "/srv/old.raw", b.own["vda"], 1)
	check.Must(t, b.host.Define(t.Context(), b.from.XML))
	b.snapshot("<name>thursday</name><state>shutoff</state><creationTime>1</creationTime>" + b.from.XML)
	b.before, b.rollback = b.definition(), b.plan()
	places, err := b.rollback.Places(t.Context(), true)
	check.Must(t, err)
	b.rollback.TakePlaces(places)
	return b
}

func (b *replaceBed) wantUnchanged() {
	b.Helper()
	for _, path := range b.own {
		b.wantFile(path, "Friday")
	}
	listed, err := ReplacedImages(b.from.KeepDir)
	if b.definition() != b.before || strings.Contains(b.snapshots(), "-before-") || len(listed) > 0 || err != nil {
		b.Errorf("got %s, %s, %v and %v, want no trace of the rollback", b.definition(), b.snapshots(), listed, err)
	}
}

func TestRollbackKeepsTheNames(t *testing.T) {
	b := newReplaceBed(t)
	r, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, err)
	listed, err := ReplacedImages(b.from.KeepDir)
	check.Must(t, err)
	previous, err := os.ReadFile(r.Definition)
	check.Must(t, err)
	if len(listed) != 2 {
		t.Fatalf("got the replaced images %v, want two", listed)
	}

	if got := b.rollback.Images(b.restored); !maps.Equal(got, b.own) {
		t.Errorf("got the images %v, want %v", got, b.own)
	}
	for i, old := range listed {
		if r.Images[old.Target] != old.Path {
			t.Errorf("got the previous images %v, want %s among them", r.Images, old.Path)
		}
		b.wantFile(b.own[old.Target], "Monday")
		b.wantFile(old.Path, "Friday")
		if disk := b.parsed().Devices.Disks[i]; image.PathOf(&disk) != old.Original || disk.Driver.Type != "raw" {
			t.Errorf("got the definition %s, want the raw image %s", b.definition(), old.Original)
		}
		if !strings.Contains(string(previous), old.Path) || !strings.Contains(b.snapshots(), old.Path) {
			t.Errorf("got %s and %s, want both to refer to %s", previous, b.snapshots(), old.Path)
		}
		if info, err := os.Stat(old.Original); err != nil || info.Mode() != 0o640 {
			t.Errorf("got %v and %v, want the previous mode", info, err)
		}
	}

	check.Must(t, b.rollback.Undo(t.Context(), r))
	b.wantUnchanged()
	b.wantFile(b.restored["vda"], "Monday")
}

func TestFailedExchangeIsUndone(t *testing.T) {
	for _, target := range []string{"vda", "vdb"} {
		b := newReplaceBed(t)
		check.Must(t, os.Remove(b.restored[target]))
		if _, err := b.rollback.Install(t.Context(), b.restored); err == nil {
			t.Error("got no error for a missing image")
		}
		b.wantUnchanged()
	}
}

func TestImageOfAnotherGuestKeepsItsName(t *testing.T) {
	b := newReplaceBed(t)
	check.Must(t, b.host.Define(t.Context(), "<domain type='test'><name>reader</name><memory>1024</memory><os><type>hvm</type></os>"+
		"<devices><disk type='file'><source file='"+b.own["vdb"]+"'/><target dev='vda'/></disk></devices></domain>"))
	defer func() {
		check.Must(t, b.host.WithDomain(context.Background(), "reader", "undefine", (*libvirt.Domain).Undefine))
	}()

	_, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, err)
	b.wantFile(b.own["vda"], "Monday")
	b.wantFile(b.own["vdb"], "Friday")
	if !strings.Contains(b.definition(), b.restored["vdb"]) ||
		!strings.Contains(strings.Join(b.rollback.Warnings, "\n"), "vdb is not named "+b.own["vdb"]) {
		t.Errorf("got %s and the warnings %q, want a new name for vdb", b.definition(), b.rollback.Warnings)
	}
}

func TestRollbackLeavesTheTemplateOfASetAsideImage(t *testing.T) {
	b := newReplaceBed(t)
	clone := image.Own{Target: "vda", Path: b.dir + "/clone", Aside: b.dir + "/clone.hamgr-base", IsAside: true, Format: "qcow2"}
	header := qcow2.Header{ClusterBits: 16, Size: 1 << 20, BackingFile: b.own["vdb"], BackingFormat: "raw"}
	check.Must(t, os.WriteFile(clone.Aside, header.Bytes(), 0o600))
	b.recordOwn("clone", clone)

	_, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, err)
	b.wantFile(b.own["vda"], "Monday")
	b.wantFile(b.own["vdb"], "Friday")
}

func TestRollbackNeedsItsRecords(t *testing.T) {
	for step, reached := 1, true; reached; step++ {
		b, count := newReplaceBed(t), 0
		b.rollback.from.Firmware.TPM = nil // Its journal would fail too.
		var err error
		check.Must(t, inject.Files(b.from.KeepDir, func(c inject.Call) unix.Errno {
			if c.Name == "mkdir" || c.Name == "rename" {
				if count++; count == step {
					return unix.EIO
				}
			}
			return 0
		}, func() { _, err = b.rollback.Install(t.Context(), b.restored) }))

		if reached = count >= step; errors.Is(err, unix.EIO) != reached {
			t.Fatalf("step %d of %d: got %v", step, count, err)
		}
		if reached {
			b.wantUnchanged()
		}
	}
}

func TestRollbackNeedsToUpdateTheSnapshots(t *testing.T) {
	check.NeedRoot(t)
	b, usual := newReplaceBed(t), snapshotDir
	snapshotDir = t.TempDir()
	defer func() { snapshotDir = usual }()
	check.Must(t, unix.Mount("tmpfs", snapshotDir, "tmpfs", 0, "size=4k"))
	defer func() { check.Must(t, unix.Unmount(snapshotDir, 0)) }()

	if _, err := b.rollback.Install(t.Context(), b.restored); err == nil || strings.Count(err.Error(), "is full") != 1 {
		t.Errorf("got %v, want one failure to store the snapshot", err)
	}
	b.wantUnchanged()
}

func TestFailedUndoDoesNotMixOldAndNewImages(t *testing.T) {
	b := newReplaceBed(t)
	r, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, errors.Join(err, os.WriteFile(b.restored["vda"], nil, 0o600)))
	if err := b.rollback.Undo(t.Context(), r); !errors.Is(err, os.ErrExist) {
		t.Errorf("got %v, want the error of the taken name", err)
	}
	b.wantFile(b.own["vda"], "Monday")
	if data, err := os.ReadFile(b.own["vdb"]); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %q and %v, want no image with which the guest could start", data, err)
	}
}

func TestImageThatIsNotPutBackStaysListed(t *testing.T) {
	b := newReplaceBed(t)
	r, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, errors.Join(err, os.Remove(r.Images["vda"])))
	if err := b.rollback.Undo(t.Context(), r); err == nil || !strings.Contains(err.Error(), r.Images["vda"]) {
		t.Errorf("got %v, want the name of the previous image", err)
	}
	if listed, err := ReplacedImages(b.from.KeepDir); len(listed) != 2 || !strings.Contains(b.snapshots(), r.Images["vda"]) {
		t.Errorf("got %v, %v and %s, want the dated names", listed, err, b.snapshots())
	}
}

// recordReplaced stores the record of an earlier rollback.
func (b *restoreBed) recordReplaced(dir string, images ...ReplacedImage) {
	check.Must(b, durable.Record[[]ReplacedImage](filepath.Join(b.from.KeepDir, dir, replacedName)).Store(images))
}

func TestRepeatedRollbackFindsTheRenamedImage(t *testing.T) {
	b := newReplaceBed(t)
	renamed := func(uuid, original, name string) ReplacedImage {
		check.Must(t, os.WriteFile(b.dir+name, nil, 0o600))
		return ReplacedImage{UUID: uuid, Original: original, Path: b.dir + name}
	}
	b.recordReplaced("1", renamed(b.from.UUID, b.own["vda"], "/older"))
	b.recordReplaced("2", renamed(b.from.UUID, b.own["vda"], "/interrupted"))
	b.recordReplaced("3", renamed(b.from.UUID, b.own["vda"], "/deleted"), renamed("other", b.own["vda"], "/other-guest"),
		renamed(b.from.UUID, b.own["vdb"], "/other-disk"))
	check.Must(t, errors.Join(os.Rename(b.own["vda"], b.dir+"/interrupted"), os.Remove(b.dir+"/deleted")))

	r, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, err)
	b.wantFile(b.own["vda"], "Monday")
	if !strings.Contains(b.snapshots(), b.dir+"/interrupted") || len(r.Images) != 1 {
		t.Errorf("got %s and %v, want vda in the image that was renamed before", b.snapshots(), r.Images)
	}
}

func TestRenamedImageThatCannotBeExaminedIsNotGone(t *testing.T) {
	b := newReplaceBed(t)
	loop := b.dir + "/interrupted"
	b.recordReplaced("1", ReplacedImage{UUID: b.from.UUID, Original: b.own["vda"], Path: loop})
	check.Must(t, errors.Join(os.Remove(b.own["vda"]), os.Symlink(loop, loop)))
	if _, err := b.rollback.Install(t.Context(), b.restored); !errors.Is(err, unix.ELOOP) {
		t.Errorf("got %v, want ELOOP", err)
	}
	b.wantFile(b.own["vdb"], "Friday")
}

func TestUnreadableRecordOfARollbackLeavesAFreeNameFree(t *testing.T) {
	b := newReplaceBed(t)
	record := filepath.Join(b.from.KeepDir, "1", replacedName)
	check.Must(t, errors.Join(os.Rename(b.own["vda"], b.dir+"/interrupted"), os.MkdirAll(record, 0o700)))

	_, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, err)
	b.wantFile(b.own["vdb"], "Monday")
	if _, err := os.Stat(b.own["vda"]); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want no new image under the name that the snapshot has", err)
	}
	if !strings.Contains(b.definition(), b.restored["vda"]) || !strings.Contains(strings.Join(b.rollback.Warnings, "\n"), record) {
		t.Errorf("got %s and the warnings %q, want a new name for vda", b.definition(), b.rollback.Warnings)
	}
}

func TestListOfReplacedImages(t *testing.T) {
	b := &restoreBed{T: t, from: FromBackup{KeepDir: t.TempDir() + "/keep"}}
	want := func(dir string, wantErr error, images ...ReplacedImage) {
		t.Helper()
		if got, err := ReplacedImages(dir); !slices.Equal(got, images) || !errors.Is(err, wantErr) {
			t.Errorf("got %v and %v, want %v and %v", got, err, images, wantErr)
		}
	}
	dir, old := b.from.KeepDir, ReplacedImage{Path: "/vms/old"}
	want(dir, nil)

	b.recordReplaced("damaged")
	b.recordReplaced("sound", old)
	check.Must(t, errors.Join(os.WriteFile(dir+"/damaged/"+replacedName, []byte("{"), 0o600), os.WriteFile(dir+"/lock", nil, 0o600)))
	want(dir, nil, old)
	want(dir+"/lock", unix.ENOTDIR)
	check.Must(t, os.MkdirAll(dir+"/unreadable/"+replacedName, 0o700))
	want(dir, unix.EISDIR, old)
}

func TestPlacesOfTheDisksInABackup(t *testing.T) {
	b := newReplaceBed(t)
	want := func(p *RestorePlan, targets ...string) {
		t.Helper()
		places, err := p.Places(t.Context(), true)
		if got := slices.Sorted(maps.Keys(places)); !slices.Equal(got, targets) || err != nil {
			t.Errorf("got %q and %v, want %q", got, err, targets)
		}
	}
	disksAt(b.rollback.tree, "vda")[0].CreateElement("encryption")
	want(b.rollback, "vdb")
	b.from.Targets = []string{"vda"}
	want(b.plan(), "vda")
	want(&RestorePlan{host: b.host, from: b.from}) // The guest is not defined.
}

func TestRollbackKeepsAVolumeOfAPool(t *testing.T) {
	b := newReplaceBed(t)
	b.pool("data")
	b.from.XML = b.with(diskByVolume)
	check.Must(t, b.host.Define(t.Context(), b.from.XML))
	p := b.plan()
	places, err := p.Places(t.Context(), true)
	check.Must(t, err)
	p.TakePlaces(places)

	_, err = p.Install(t.Context(), b.restored)
	check.Must(t, err)
	b.wantFile(b.dir+"/data", "Monday")
	if !strings.Contains(b.definition(), "volume='data'") {
		t.Errorf("got %s, want the volume", b.definition())
	}
}

func TestRollbackLeavesTheImageOfADetachedDisk(t *testing.T) {
	b := newReplaceBed(t)
	check.Must(t, b.host.Define(t.Context(), strings.Replace(b.from.XML, "dev='vdb'", "dev='vdc'", 1)))
	p := b.plan()
	p.TakePlaces(b.rollback.places)
	_, err := p.Install(t.Context(), b.restored)
	check.Must(t, err)
	b.wantFile(b.own["vda"], "Monday")
	b.wantFile(b.own["vdb"], "Friday")
}

func TestRollbackOfAGuestThatWasUndefinedMeanwhileFails(t *testing.T) {
	b := newReplaceBed(t)
	check.Must(t, b.host.WithDomain(t.Context(), b.from.Name, "undefine", func(d *libvirt.Domain) error {
		return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_SNAPSHOTS_METADATA)
	}))
	if _, err := b.rollback.Install(t.Context(), b.restored); err == nil {
		t.Error("got no error")
	}
	b.wantFile(b.own["vda"], "Friday")
}

func TestReferenceToAnyReplacedImageCounts(t *testing.T) {
	p := &RestorePlan{replacements: map[string]*image.Replacement{"vda": {}, "vdb": {}}}
	for found := range 3 {
		calls := 0
		point := func(*image.Replacement, context.Context, *virt.Host, *etree.Element) (bool, error) {
			calls++
			return calls == found, nil
		}
		changed, err := p.repoint(t.Context(), nil, point)
		check.Must(t, err)
		if changed != (found > 0) || calls != 2 {
			t.Errorf("a reference to image %d: got %t after %d images", found, changed, calls)
		}
	}
}

func TestReferenceThatCannotBeLookedUpStopsARollback(t *testing.T) {
	b := newReplaceBed(t)
	p := b.rollback
	check.Must(t, p.planReplacements(t.Context(), b.restored))
	closed, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	check.Must(t, closed.Close())
	b.snapshotOf("wednesday", b.with(diskByVolume))

	point := func(r *image.Replacement, _ context.Context, _ *virt.Host, e *etree.Element) (bool, error) {
		return r.PointAtKept(t.Context(), closed, e)
	}
	if err := p.repointSnapshots(t.Context(), point); err == nil {
		t.Error("got no error for a snapshot")
	}
	p.host, p.current = closed, b.with(diskByVolume)
	if err := p.keep(t.Context(), &Replaced{}); err == nil {
		t.Error("got no error for the previous definition")
	}
}

func TestRestoreRecordsNoReplacedImages(t *testing.T) {
	b := newRestoreBed(t)
	r, err := b.install(b.plan())
	check.Must(t, err)
	if _, err := os.Stat(r.imagesRecord()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want no record", err)
	}
}

func TestFailedRestoreOfANewGuestRemovesOnlyItsFiles(t *testing.T) {
	b := newRestoreBed(t)
	t.Chdir(b.dir)
	check.Must(t, os.WriteFile(replacedName, []byte("the owner's"), 0o600))
	b.from.XML = b.xml(b.nvram, "<sound model='none such'/>")
	p := b.plan()
	check.Must(t, b.host.WithDomain(t.Context(), b.from.Name, "undefine", (*libvirt.Domain).Undefine))

	_, err := b.install(p)
	if files, _ := os.ReadDir(filepath.Dir(b.nvram)); err == nil || len(files) != 1 {
		t.Errorf("got %v and the variable files %v, want an error and no new file", err, files)
	}
	b.wantFile(replacedName, "the owner's")
}

// recordOwn stores the record of a guest that has one own image.
func (b *restoreBed) recordOwn(uuid string, o image.Own) {
	file := durable.Record[image.OwnRecord](filepath.Join(b.host.Images.Own, "own", uuid))
	check.Must(b, file.Store(image.OwnRecord{Images: []image.Own{o}}))
}
