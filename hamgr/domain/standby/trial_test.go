package standby

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// TestTrialOverFile: QEMU opens what an overlay lies over as a file if it is one, also in a trial.
func TestTrialOverFile(t *testing.T) {
	shared := filepath.Join(t.TempDir(), "vda.raw")
	must(t, os.WriteFile(shared, make([]byte, 512), 0o600))
	d, _, err := bootTrial(t.Context(), nil, Spec{
		XML:   "<domain type='kvm'><name>g1</name><devices>" + bootedDisk + "</devices></domain>",
		Disks: map[string]image.Image{"vda": {Path: "/copies/vda.qcow2", Format: "qcow2"}}, Under: map[string]image.Image{"vda": {Path: shared, Format: "raw"}},
	}, "token")
	must(t, err)
	if s := d.Devices.Disks[0].BackingStore.Source; s.File == nil || s.File.File != shared {
		t.Errorf("%+v", s)
	}
}

// TestTrialKeepsLogs: QEMU would empty the file that a guest's console was written to when it ran here.
func TestTrialKeepsLogs(t *testing.T) {
	spec := Spec{XML: "<domain><name>g1</name><devices><serial type='file'><source path='/srv/g1.log'/></serial></devices></domain>", trial: true}
	if _, text, err := render(standbyTree(t.Context(), spec, "token")); err != nil || !strings.Contains(text, `append="on"`) {
		t.Errorf("%s, %v", text, err)
	}
}
