package standby

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// TestTrialOverFile checks that a trial also opens a regular backing image as a file.
func TestTrialOverFile(t *testing.T) {
	shared := filepath.Join(t.TempDir(), "vda.raw")
	must(t, os.WriteFile(shared, make([]byte, 512), 0o600))
	d, _, err := bootTrial(t.Context(), nil, Spec{
		XML:   "<domain type='kvm'><name>g1</name><devices>" + bootedDisk + "</devices></domain>",
		Disks: map[string]image.Image{"vda": {Path: "/copies/vda.qcow2", Format: "qcow2"}}, Under: map[string]image.Image{"vda": {Path: shared, Format: "raw"}},
	}, "token")
	must(t, err)
	if s := d.Devices.Disks[0].BackingStore.Source; s.File == nil || s.File.File != shared {
		t.Errorf("got the backing source %+v, want the file %s", s, shared)
	}
}

// TestTrialKeepsLogs checks that a copy appends to the console log. QEMU would otherwise erase what the guest wrote
// when it ran on this host.
func TestTrialKeepsLogs(t *testing.T) {
	spec := Spec{XML: "<domain><name>g1</name><devices><serial type='file'><source path='/srv/g1.log'/></serial></devices></domain>", trial: true}
	if _, text, err := render(standbyTree(t.Context(), spec, "token")); err != nil || !strings.Contains(text, `append="on"`) {
		t.Errorf("got %s (%v), want append=on", text, err)
	}
}

// What an interrupted test start has left is found by this UUID, also after an upgrade.
func TestTrialUUIDNeverChanges(t *testing.T) {
	if got, want := trialUUID("6f1c2a9e-8d4b-4c57-9a31-0b7e5d2c4f12"), "1ff4531f-d075-582e-8964-46e9deb388b2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
