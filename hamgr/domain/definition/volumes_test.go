package definition

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// pool creates a storage pool with the guest's name in its directory, and a file for each volume.
func (b *restoreBed) pool(volumes ...string) (pool *libvirt.StoragePool) {
	b.host.Images.Own = filepath.Join(b.dir, "own")
	must(b.T, b.host.WithConnection(b.Context(), "create a pool", func(c *libvirt.Connect) (err error) {
		const text = "<pool type='dir'><name>%s</name><target><path>%s</path></target></pool>"
		pool, err = c.StoragePoolDefineXML(fmt.Sprintf(text, b.from.Name, b.dir), 0)
		return err
	}))
	b.Cleanup(func() { pool.Free() })
	must(b.T, pool.Create(0))
	for _, name := range volumes {
		v, err := pool.StorageVolCreateXML("<volume><name>"+name+"</name><capacity>1</capacity></volume>", 0)
		must(b.T, err)
		v.Free()
		must(b.T, os.WriteFile(filepath.Join(b.dir, name), nil, 0o644))
	}
	return pool
}

// with returns the guest's definition with more devices, in which POOL and DIR stand for those of b.pool.
func (b *restoreBed) with(devices string) string {
	return b.xml(b.nvram, strings.NewReplacer("POOL", b.from.Name, "DIR", b.dir).Replace(devices))
}

func (b *restoreBed) parsed() *libvirtxml.Domain {
	d, err := guestxml.Parse(b.definition())
	must(b.T, err)
	return d
}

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

const (
	diskByVolume = "<disk type='volume'><source pool='POOL' volume='data'/><target dev='vdb'/></disk>"
	diskByPath   = "<disk type='file'><source file='DIR/data'/><target dev='vdb'/></disk>"
)

func TestVolumeIsItsFile(t *testing.T) {
	b := newRestoreBed(t)
	pool, path := b.pool("data"), filepath.Join(b.dir, "data")
	must(t, os.Symlink(path, path+"-link"))
	// Earlier releases recorded the name of a volume.
	record := fmt.Sprintf("%s/newest/%x", b.host.Images.Own, sha256.Sum256([]byte(b.from.Name)))
	must(t, image.WriteStateFile(record, fmt.Appendf(nil, `{"disks":{"vdb":{"path":"%s/data"}}}`, b.from.Name)))
	wantSame := func(disk string) {
		t.Helper()
		must(t, b.host.Define(t.Context(), b.with(disk)))
		if used, err := image.InUse(t.Context(), b.host, []string{path}, ""); !used || err != nil {
			t.Errorf("%s: got in use: %v (%v), want true", disk, used, err)
		}
		got, err := image.CheckNewest(t.Context(), b.host, b.from.Name, image.LastRun{}, "h1", false)
		if err != nil || got.Problem() != "" || got.Replaced || got.Disks[0].Newest != path {
			t.Errorf("%s: got %+v (%v), want %s as its unchanged disk", disk, got, err, path)
		}
	}
	wantSame(diskByVolume)
	wantSame(strings.Replace(diskByPath, "data", "data-link", 1))
	wantSame(diskByPath)
	b.from.XML = b.with(diskByVolume)
	if p := b.plan(); len(p.Privileges) > 0 {
		t.Errorf("got the new privileges %q for an image that the guest has already", p.Privileges)
	}
	must(t, pool.Destroy())
	wantSame(diskByVolume)
}

func TestRestoreReviewsVolumesAndEmulators(t *testing.T) {
	b := newRestoreBed(t)
	b.pool("data")
	for devices, want := range map[string]int{
		diskByVolume: 1,
		"<emulator>/usr/bin/kvm-spice</emulator>": 0,
		"<emulator>/tmp/kvm-spice</emulator>":     1,
	} {
		b.from.XML = b.with(devices)
		if got := b.plan().Privileges; len(got) != want {
			t.Errorf("%s: got the privileges %q, want %d", devices, got, want)
		}
	}
}

func TestGoingBackRenewsTheGenerationID(t *testing.T) {
	const first = "3b1f6b7e-5f0a-4c39-9d2e-6a54c1f0cd01"
	b := newRestoreBed(t)
	b.pool("data", "newer")
	must(t, os.Chtimes(filepath.Join(b.dir, "newer"), time.Time{}, time.Now().Add(time.Hour)))
	accept := func(disk string) string {
		b.from.XML = strings.Replace(b.with(disk), "<os>", "<genid>"+first+"</genid><os>", 1)
		must(t, b.host.Define(t.Context(), b.from.XML))
		_, err := image.CheckNewest(t.Context(), b.host, b.from.Name, image.LastRun{}, "h1", true)
		must(t, err)
		return b.parsed().GenID.Value
	}
	if got := accept(strings.Replace(diskByPath, "data", "newer", 1)); got != first {
		t.Errorf("got the new ID %s although the disks are the newest", got)
	}
	seen := map[string]bool{first: true, accept(diskByVolume): true}
	for range 2 {
		_, err := b.install(b.plan())
		must(t, err)
		seen[b.parsed().GenID.Value] = true
	}
	if len(seen) != 4 {
		t.Errorf("got the IDs %v, want a new one for the older disks and for each restore", seen)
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

func TestTransientGuestIsNotRolledBack(t *testing.T) {
	b := newRestoreBed(t)
	d, err := virt.Query(t.Context(), b.host, "create", func(c *libvirt.Connect) (*libvirt.Domain, error) {
		return c.DomainCreateXML(b.from.XML, 0)
	})
	must(t, err)
	defer d.Free()
	must(t, d.Undefine())
	b.from.MayRun = true
	if _, err := PlanRestore(t.Context(), b.host, b.from); err == nil || !strings.Contains(err.Error(), "transient") {
		t.Errorf("got %v, want a refusal", err)
	}
	must(t, d.Destroy())
}

func TestNewestImageIsNotAttachedTwice(t *testing.T) {
	b := newRestoreBed(t)
	must(t, b.host.Define(t.Context(), b.with(diskByPath)))
	for name, allowed := range map[string]bool{"data": false, "other": true} {
		disk := apiv1.DiskFile{Target: "vda", Newest: filepath.Join(b.dir, name), Format: "raw", Defined: "older"}
		err := image.UseNewest(t.Context(), b.host, apiv1.GuestDisks{Domain: b.from.Name, Disks: []apiv1.DiskFile{disk}})
		if (err == nil) != allowed {
			t.Errorf("%s: got %v, want success: %v", name, err, allowed)
		}
	}
}
