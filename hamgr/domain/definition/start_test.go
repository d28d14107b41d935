package definition

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

func TestMissingMediaUnderAnyName(t *testing.T) {
	const below = "<backingStore type='volume'><format type='raw'/><source pool='POOL' volume='gone'/></backingStore>"

	for name, c := range map[string]struct {
		kind, source   string
		inactive, kept bool
	}{
		"a volume":                {kind: "volume", source: "<source pool='POOL' volume='seed'/>", kept: true},
		"a file":                  {kind: "file", source: "<source file='DIR/seed'/>", kept: true},
		"an unreadable file":      {kind: "file", source: "<source file='DIR/seed/below'/>", kept: true},
		"a missing file":          {kind: "file", source: "<source file='DIR/gone'/>"},
		"a missing device":        {kind: "block", source: "<source dev='DIR/gone'/>"},
		"a missing volume":        {kind: "volume", source: "<source pool='POOL' volume='gone'/>"},
		"a volume without a file": {kind: "volume", source: "<source pool='POOL' volume='deleted'/>"},
		"a missing pool":          {kind: "volume", source: "<source pool='gone' volume='seed'/>"},
		"an inactive pool":        {kind: "volume", source: "<source pool='POOL' volume='seed'/>", inactive: true},
		"a missing backing image": {kind: "file", source: "<source file='DIR/seed'/>" + below},
	} {
		t.Run(name, func(t *testing.T) {
			b := newRestoreBed(t)
			if pool := b.pool("seed", "deleted"); c.inactive {
				must(t, pool.Destroy())
			}
			must(t, os.Remove(filepath.Join(b.dir, "deleted")))
			b.from.XML = b.with("<disk type='" + c.kind + "' device='cdrom'>" + c.source + "<target dev='hdc'/></disk>")
			wantMedium := func(when string) {
				if kept := len(guestxml.Chain(&b.parsed().Devices.Disks[1])) > 0; kept != c.kept {
					t.Errorf("after %s: got a medium: %v, want %v", when, kept, c.kept)
				}
			}
			_, err := b.install(b.plan())
			must(t, err)
			wantMedium("a restore")
			must(t, b.host.Define(t.Context(), b.from.XML))
			must(t, StartDefined(t.Context(), b.host, b.from.Name, ""))
			must(t, b.host.Destroy(t.Context(), b.from.Name))
			wantMedium("a start")
		})
	}
}

func TestFailedStartKeepsMissingMedia(t *testing.T) {
	b := newRestoreBed(t)
	const drive = "<disk type='file' device='cdrom'><source file='DIR/late.iso'/><target dev='hdc'/></disk>"
	must(t, b.host.Define(t.Context(), b.with(drive)))
	for _, result := range []error{os.ErrNotExist, nil} {
		got := withoutMissingMedia(t.Context(), b.host, b.from.Name, func() error { return result })
		text, err := b.host.PersistentDefinition(t.Context(), b.from.Name)
		must(t, err)
		if failed := result != nil; (got != nil) != failed || strings.Contains(text, "late.iso") != failed {
			t.Errorf("after the result %v: got %v and %s", result, got, text)
		}
	}
}

// The guest has run from its own vda, and from a vdb in hamgr's copy.
func TestGuestStartsWithoutTheLastDiskInItsCopy(t *testing.T) {
	for name, c := range map[string]struct {
		ranIn   uint64
		edit    *strings.Replacer
		refused bool
	}{
		"the disk is removed":         {4, strings.NewReplacer(), false},
		"it has not run since":        {3, strings.NewReplacer(), true},
		"the other disk is exchanged": {4, strings.NewReplacer("own.raw", "older.raw"), true},
		"no known disk is left":       {4, strings.NewReplacer("vda", "vdc"), true},
		"its old image has a new name": {4, strings.NewReplacer("</devices>",
			"<disk type='file'><source file='/srv/old.raw'/><target dev='vdc'/></disk></devices>"), true},
	} {
		t.Run(name, func(t *testing.T) {
			b, ctx := newRestoreBed(t), t.Context()
			b.host.Images.Own = filepath.Join(b.dir, "disks")
			dir, own := filepath.Join(b.host.Images.Own, b.from.Name+"."+b.from.UUID, "3"), filepath.Join(b.dir, "own.raw")
			must(t, errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/vdb.raw", nil, 0o600), os.WriteFile(own, nil, 0o600)))
			with := func(devices string) string { return strings.Replace(b.xml(b.nvram, devices), "/srv/old.raw", own, 1) }
			must(t, b.host.Define(ctx, with("<disk type='file'><source file='"+dir+"/vdb.raw'/><target dev='vdb'/></disk>")))
			must(t, StartDefined(ctx, b.host, b.from.Name, dir))
			_, err := image.CheckNewest(ctx, b.host, b.from.Name, image.LastRun{Host: "h1", UUID: b.from.UUID, Generation: c.ranIn}, "h1", false)
			must(t, errors.Join(err, b.host.Destroy(ctx, b.from.Name), b.host.Define(ctx, c.edit.Replace(with("")))))
			records, _ := filepath.Glob(fmt.Sprintf("%s/*/%x", b.host.Images.Own, sha256.Sum256([]byte(b.from.Name))))
			for _, path := range records { // libvirt's test driver has no QEMU whose run could be recorded.
				text, err := os.ReadFile(path)
				must(t, errors.Join(err, os.WriteFile(path, bytes.Replace(text, []byte(`"run":""`), []byte(`"run":"1"`), 1), 0o600)))
			}

			err = StartDefined(ctx, b.host, b.from.Name, dir)
			if err == nil {
				must(t, b.host.Destroy(ctx, b.from.Name))
			}
			if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "outdated disks") {
				t.Errorf("got %v, want a refusal: %t", err, c.refused)
			}
		})
	}
}

func TestFailedStartNamesTheSavedMemory(t *testing.T) {
	b, ctx := newRestoreBed(t), t.Context()
	name := b.from.Name
	must(t, b.host.Define(ctx, b.with("")))
	if got := withSavedMemoryAdvice(ctx, b.host, name, os.ErrInvalid); got.Error() != os.ErrInvalid.Error() {
		t.Errorf("got %v without saved memory, want the plain error", got)
	}

	must(t, b.host.WithDomain(ctx, name, "save", func(d *libvirt.Domain) error { return errors.Join(d.Create(), d.ManagedSave(0)) }))
	must(t, withSavedMemoryAdvice(ctx, b.host, name, nil))
	got := withSavedMemoryAdvice(ctx, b.host, name, os.ErrInvalid)
	if !errors.Is(got, os.ErrInvalid) || !strings.Contains(got.Error(), "virsh managedsave-remove "+name) {
		t.Errorf("got %v, want the cause and the advice", got)
	}
	must(t, b.host.WithDomain(ctx, name, "discard", func(d *libvirt.Domain) error { return d.ManagedSaveRemove(0) }))
}

// The test driver supports no cold boot, so its refusal shows that one was requested.
func TestColdBootFirstKeepsTheSavedMemory(t *testing.T) {
	b, ctx := newRestoreBed(t), t.Context()
	b.host.Images.Own = b.dir
	if err := ColdBoot(ctx, b.host, b.from.Name); !strings.Contains(fmt.Sprint(err), "unsupported flags") {
		t.Errorf("got %v, want libvirt's refusal", err)
	}

	d, name := b.domain(), strings.Repeat("x", unix.PathMax) // No file with its saved memory can be examined.
	must(t, errors.Join(d.Rename(name, 0), d.Create(), d.ManagedSave(0)))
	defer func() { must(t, errors.Join(d.ManagedSaveRemove(0), d.Undefine())) }()
	if err := ColdBoot(ctx, b.host, name); !errors.Is(err, unix.ENAMETOOLONG) {
		t.Errorf("got %.200v, want no boot while the saved memory cannot be kept", err)
	}
}

func TestImageHasItsNameOnlyDuringAStart(t *testing.T) {
	b, ctx := newRestoreBed(t), t.Context()
	b.host.Images.Own = t.TempDir()
	path, overlay := b.dir+"/web.img", filepath.Join(b.host.Images.Own, "web", "2", storage.OwnOverlayName("vda"))
	must(t, errors.Join(os.WriteFile(path, []byte("data"), 0o600), b.host.Define(ctx, strings.Replace(b.from.XML, "/srv/old.raw", path, 1))))
	i, err := b.host.Inspect(ctx, b.from.Name)
	must(t, err)
	must(t, image.RecordOwn(ctx, b.host, i, []image.Disk{{Target: "vda", Image: image.Image{Path: path, Format: "raw"}}}, 1))
	must(t, b.host.Define(ctx, strings.Replace(b.from.XML, "/srv/old.raw'/>",
		overlay+"'/><backingStore type='file'><format type='raw'/><source file='"+path+"'/></backingStore>", 1)))
	must(t, image.SetAside(ctx, b.host, i.UUID, image.Departure{Now: b.parsed(), Holds: func() bool { return true }}))
	b.wantFile(path+".hamgr-base", "data")

	err = whileLent(ctx, b.host, b.from.Name, image.LendFor, func() error {
		b.wantFile(path, "data")
		return os.ErrInvalid
	})
	if !errors.Is(err, os.ErrInvalid) {
		t.Errorf("got %v, want the result of the start", err)
	}
	check.Until(t, "the image is set aside again", func() bool {
		_, err := os.Stat(path + ".hamgr-base")
		return err == nil
	})

	if err := whileLent(ctx, b.host, "unknown", image.LendFor, func() error { return nil }); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v, want no start without a loan", err)
	}
}
