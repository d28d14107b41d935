package standby

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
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

func TestDefineOfAnUnknownGuest(t *testing.T) {
	h, nvram := testDriver(t), filepath.Join(t.TempDir(), "VARS.fd")
	spec := Spec{XML: uefiGuest(nvram, "/images/on-h1.raw"), Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}
	if err := Define(t.Context(), h, Spec{XML: "<domain"}); err == nil {
		t.Error("got no error for a damaged definition")
	}
	refused := spec
	refused.XML = strings.Replace(spec.XML, `type="test"`, `type="unheard-of"`, 1)
	if err := Define(t.Context(), h, refused); err == nil || !strings.Contains(err.Error(), "unheard-of") {
		t.Errorf("got %v, want libvirt's refusal", err)
	}

	must(t, Define(t.Context(), h, spec))
	info, err := h.Inspect(t.Context(), "g1")
	must(t, err)
	if _, created := definition.IsRecorded(h, info.UUID); !created || !info.IsOff() {
		t.Errorf("got it %s and created = %t, want it off with a definition that hamgr may remove", info.State, created)
	}
}
