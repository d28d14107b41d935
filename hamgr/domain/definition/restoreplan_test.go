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

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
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
		err := image.UseNewest(t.Context(), b.host, apiv1.GuestDisks{
			Domain: b.from.Name, Disks: []apiv1.DiskFile{disk},
		})
		if (err == nil) != allowed {
			t.Errorf("%s: got %v, want success: %v", name, err, allowed)
		}
	}
}

func TestRestoreLeavesARunningGuestAlone(t *testing.T) {
	b := newRestoreBed(t)
	b.from.MayRun = true
	check.Must(t, StartDefined(t.Context(), b.host, b.from.Name, ""))
	p := b.plan()
	_, installErr := b.install(p)
	for _, err := range []error{installErr, p.Undo(t.Context(), Replaced{})} {
		if !strings.Contains(fmt.Sprint(err), "shut it down first") {
			t.Errorf("got %v, want a refusal", err)
		}
	}
	check.Must(t, b.host.Destroy(t.Context(), b.from.Name))
	b.wantUnchanged()
}

func TestRestoreDistrustsTheDefinition(t *testing.T) {
	b := newRestoreBed(t)
	disk := func(device, path, target string) string {
		return fmt.Sprintf("<disk type='file' device='%s'><source file='%s'/><target dev='%s'/></disk>",
			device, path, target)
	}
	b.from.XML = b.xml(b.nvram, disk("disk", b.tpm, "vdb")+disk("cdrom", b.nvram, "hda")+disk("disk", "/gone", "vdc"))
	p := b.plan()
	if len(p.Privileges) != 2 || !strings.Contains(strings.Join(p.Warnings, ";"), "vdc (/gone)") {
		t.Errorf("got the privileges %q and the warnings %q, want vdb and hda, and vdc", p.Privileges, p.Warnings)
	}

	valid := b.from
	for want, change := range map[string]func(*FromBackup){
		"its <name> is not":    func(f *FromBackup) { f.XML = strings.Replace(f.XML, f.Name, "test", 1) },
		"more than one <name>": func(f *FromBackup) { f.XML = strings.Replace(f.XML, "<os>", "<name/><os>", 1) },
		"disk vda 2 times":     func(f *FromBackup) { f.XML = b.xml(b.nvram, disk("disk", b.tpm, "vda")) },
		"belongs to the guest": func(f *FromBackup) { f.XML, f.Name = strings.Replace(f.XML, f.Name, "new", 1), "new" },
	} {
		from := valid
		change(&from)
		if _, err := PlanRestore(t.Context(), b.host, from); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error that contains %q", err, want)
		}
	}
	b.wantUnchanged()
}
