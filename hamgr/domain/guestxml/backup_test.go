package guestxml

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func withDevices(top, devices string) string {
	return "<domain xmlns:q='" + qemuSpace + "'><name>web1</name>" + top + "<devices>" + devices + "</devices></domain>"
}

func fileDisk(target, path, extra string) string {
	return fmt.Sprintf("<disk type='file'><source file='%s'/><target dev='%s'/>%s</disk>", path, target, extra)
}

func TestForBackup(t *testing.T) {
	vda, vdb := fileDisk("vda", "/a", ""), fileDisk("vdb", "/b", "")
	replicated, larger := withDevices("", vda), withDevices("<memory>2</memory>", vda)
	overlay := withDevices("", fileDisk("vda", "/overlay", "<backingStore><source file='/a'/></backingStore>"))

	for _, c := range []struct {
		name, replicated, persistent string
		off, wantPersistent          bool
		missing                      string
	}{
		{"unchanged", replicated, replicated, false, false, ""},
		{"edited while running", replicated, larger, false, false, ""},
		{"edited while off", replicated, larger, true, true, ""},
		{"shared storage", overlay, replicated, false, false, ""},
		{"disk added while off", replicated, withDevices("", vda+vdb), true, false, "disk vdb (/b), which"},
		{"disk added for the next start", replicated, withDevices("", vda+vdb), false, false, "disk vdb (/b), which"},
		{"disk exchanged", replicated, withDevices("", fileDisk("vda", "/new", "")), true, false,
			"disk vda (/new), which"},
		{"read-only disk", withDevices("", vda+fileDisk("vdc", "/c", "<readonly/>")), "", false, false,
			"disk vdc (/c)"},
		{"variable store", withDevices("<os><varstore path='/v'/></os>", vda), "", false, false, "the UEFI variables"},
		{"TPM elsewhere", withDevices("", vda+"<tpm/>"), "", false, false, "the TPM state"},
	} {
		xml, missing, err := ForBackup(c.replicated, c.persistent, c.off, Contents{Disks: []string{"vda"}})
		check.Must(t, err)
		if (xml != c.replicated) != c.wantPersistent {
			t.Errorf("%s: got the definition %s, want the other one", c.name, xml)
		}
		if got := strings.Join(missing, "; "); !strings.HasPrefix(got, c.missing) || c.missing == "" && got != "" {
			t.Errorf("%s: got %q as missing, want %q", c.name, got, c.missing)
		}
	}
}

// Guests that an earlier release has protected can still have this state.
func TestBackupReportsStateInHostFiles(t *testing.T) {
	text, _ := domainWith(t, `<devices><tpm><backend type='emulator'><source type='dir' path='/x'/></backend></tpm>`+
		`<memory model='nvdimm'><source><path>/y</path></source></memory></devices>`)
	_, got, err := ForBackup(text, "", false, Contents{TPM: true})
	if want := []string{"the TPM state", "the persistent memory in /y"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}
