package standby

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
)

// TestBootXML checks that a booted guest has its user's definition, except for the disks.
func TestBootXML(t *testing.T) {
	text := "<domain type='kvm' id='7'><name>g1</name><cpu><numa><cell id='0' cpus='0' memory='65536'/></numa></cpu>" +
		"<devices>" + bootedDisk + "</devices></domain>"
	disks := map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}
	_, got, err := render(bootTree(t.Context(), nil, Spec{XML: text, Disks: disks}))
	must(t, err)
	for _, part := range []string{`file="/copies/vda.raw"`, `type="raw"`, `cache="none"`, "<numa>"} {
		if !strings.Contains(got, part) {
			t.Errorf("want %s in:\n%s", part, got)
		}
	}
	if strings.Contains(got, "/x/vda.qcow2") || strings.Contains(got, `id="7"`) {
		t.Errorf("got the running guest's disk or ID, want neither:\n%s", got)
	}
	if _, _, err := render(bootTree(t.Context(), nil, Spec{XML: text})); err == nil {
		t.Error("got no error for a disk without a replica, want one")
	}
}

// testDriver connects to libvirt's test driver, and removes the guest g1 at the end of the test.
func testDriver(t *testing.T) *virt.Host {
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	h.Images.Own = t.TempDir()
	t.Cleanup(func() {
		defer h.Close()
		err := h.WithDomain(context.Background(), "g1", "remove", func(d *libvirt.Domain) error {
			_ = d.Destroy() // It may be off.
			return d.Undefine()
		})
		if !errors.Is(err, virt.ErrNoDomain) {
			must(t, err)
		}
	})
	return h
}

func TestBootLeavesAnotherGuestWithItsNameAlone(t *testing.T) {
	h := testDriver(t)
	own := uefiGuest(filepath.Join(t.TempDir(), "VARS.fd"), "/images/own.raw")
	must(t, h.Define(t.Context(), own))
	spec := Spec{XML: strings.Replace(own, "fa634761", "00000000", 1), Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}
	if _, err := Boot(t.Context(), h, spec); !errors.Is(err, ErrNotDefined) || !errors.Is(err, virt.ErrBusy) {
		t.Errorf("got %v, want a busy name before anything is defined", err)
	}
}

func uefiGuest(nvram, disk string) string {
	return fmt.Sprintf(`<domain type="test"><name>g1</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid>
<memory>65536</memory><os><type arch="x86_64">hvm</type><loader readonly="yes" type="pflash">/CODE.fd</loader>
<nvram>%s</nvram></os><devices><disk type="file" device="disk"><driver name="qemu" type="raw"/><source file="%s"/>
<target dev="vda"/></disk></devices></domain>`, nvram, disk)
}

// After a power cut, a definition with the replica's disks counts as a complete takeover, unless a file is missing.
func TestBootReplacesADefinitionOnlyAfterItsFirmwareState(t *testing.T) {
	const former, replica = "/images/former.raw", "/copies/vda.raw"
	for name, c := range map[string]struct {
		defined, unwritable bool
		wantDisk            string
	}{
		"first stay":                {wantDisk: replica},
		"first stay, interrupted":   {unwritable: true, wantDisk: replica},
		"earlier stay":              {defined: true, wantDisk: replica},
		"earlier stay, interrupted": {defined: true, unwritable: true, wantDisk: former},
	} {
		t.Run(name, func(t *testing.T) {
			h := testDriver(t)
			nvram := filepath.Join(t.TempDir(), "nvram", "VARS.fd")
			if c.defined {
				must(t, h.Define(t.Context(), uefiGuest(nvram, former)))
			}
			if c.unwritable {
				must(t, os.WriteFile(filepath.Dir(nvram), nil, 0o600))
			}

			_, err := Boot(t.Context(), h, Spec{
				XML:      uefiGuest(nvram, "/images/on-h1.raw"),
				Disks:    map[string]image.Image{"vda": {Path: replica, Format: "raw"}},
				Firmware: &wire.Firmware{Variables: []byte("replicated")},
			})
			if errors.Is(err, syscall.ENOTDIR) != c.unwritable { // The test driver always refuses the start itself.
				t.Fatalf("got the error %v, want one about the UEFI variables: %v", err, c.unwritable)
			}
			if errors.Is(err, ErrNotDefined) != c.unwritable {
				t.Errorf("got the error %v, want ErrNotDefined only before the start", err)
			}

			info, err := h.Inspect(t.Context(), "g1")
			must(t, err)
			if got := image.FilesByTarget(info.Domain)["vda"]; got != c.wantDisk {
				t.Errorf("got the disk %s, want %s", got, c.wantDisk)
			}
			if got, err := os.ReadFile(nvram); !c.unwritable && string(got) != "replicated" {
				t.Errorf("got the UEFI variables %q (%v), want the replicated ones", got, err)
			}
		})
	}
}
