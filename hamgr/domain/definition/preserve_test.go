package definition

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
)

// TestPreserveNVRAM checks that the UEFI variables of an older copy of a guest are preserved once, unless they are
// from the protected guest itself or from its standby.
func TestPreserveNVRAM(t *testing.T) {
	const uuid = "6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e"
	for _, c := range []struct {
		note record
		kept bool
	}{
		{record{}, true},
		{record{Digest: "all that the guest is"}, false},
		{record{NVRAM: "it"}, false},
	} {
		dir := t.TempDir()
		h, file := &virt.Host{Images: virt.Images{Own: filepath.Join(dir, "own")},
			Log: slog.Default()}, filepath.Join(dir, "g1_VARS.fd")
		d := &libvirtxml.Domain{UUID: uuid, OS: &libvirtxml.DomainOS{NVRam: &libvirtxml.DomainNVRam{NVRam: file}}}
		if c.note.NVRAM != "" {
			c.note.NVRAM = file
		}
		must(t, saveRecord(h, uuid, c.note))
		if err := PreserveNVRAM(h, d); err != nil {
			t.Errorf("got %v without a file, want no error", err)
		}
		must(t, os.WriteFile(file, []byte("outdated disks"), 0o600))
		for range 2 {
			must(t, PreserveNVRAM(h, d))
		}
		kept, err := filepath.Glob(file + ".*")
		if err != nil || len(kept) == 1 != c.kept || len(kept) > 1 {
			t.Fatalf("record %+v: got the preserved files %q (%v), want preserved = %v", c.note, kept, err, c.kept)
		}
		for _, path := range kept {
			if text, err := os.ReadFile(path); err != nil || string(text) != "outdated disks" {
				t.Errorf("%s: got %q (%v), want the original contents", path, text, err)
			}
		}
	}
}

// libvirt's directory for UEFI variables belongs to QEMU's user.
func TestVariablesAreNotPreservedThroughAPlantedLink(t *testing.T) {
	check.NeedRoot(t)
	secret, link := t.TempDir()+"/secret", t.TempDir()+"/g1_VARS.fd"
	must(t, errors.Join(os.WriteFile(secret, nil, 0o600), os.Symlink(secret, link), os.Lchown(link, 65534, 65534)))
	h := &virt.Host{Images: virt.Images{Own: t.TempDir()}, Log: slog.New(slog.DiscardHandler)}
	d := &libvirtxml.Domain{OS: &libvirtxml.DomainOS{NVRam: &libvirtxml.DomainNVRam{NVRam: link}}}

	err := PreserveNVRAM(h, d)
	if kept, _ := filepath.Glob(link + ".*"); !errors.Is(err, safepath.ErrPlanted) || len(kept) > 0 {
		t.Errorf("got %v and the copies %q, want ErrPlanted and none", err, kept)
	}
}
