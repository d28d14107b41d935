package standby

import (
	"errors"
	"path/filepath"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestDefineLeavesTheGuestOff(t *testing.T) {
	h, nvram := testDriver(t), filepath.Join(t.TempDir(), "VARS.fd")
	spec := Spec{XML: uefiGuest(nvram, "/images/on-h1.raw"), Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}
	must(t, h.Define(t.Context(), uefiGuest(nvram, "/images/former.raw")))
	must(t, h.WithDomain(t.Context(), "g1", "start", (*libvirt.Domain).Create))
	if err := Define(t.Context(), h, spec); !errors.Is(err, virt.ErrBusy) {
		t.Errorf("got %v while the guest runs here, want %v", err, virt.ErrBusy)
	}

	must(t, h.WithDomain(t.Context(), "g1", "save", func(d *libvirt.Domain) error { return d.ManagedSave(0) }))
	must(t, Define(t.Context(), h, spec))
	info, err := h.Inspect(t.Context(), "g1")
	must(t, err)
	if disk := image.FilesByTarget(info.Domain)["vda"]; !info.IsOff() || disk != "/copies/vda.raw" {
		t.Errorf("got it %s with %s, want it off with the copy", info.State, disk)
	}
	must(t, h.WithDomain(t.Context(), "g1", "examine", func(d *libvirt.Domain) error {
		saved, err := d.HasManagedSaveImage(0)
		if saved {
			t.Error("got the saved memory of an earlier stay, want none")
		}
		return err
	}))
}
