package preflight

import (
	"os"
	"path/filepath"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/check"
)

const bootedDisk = `<disk type='file' device='disk'><source file='/x/vda.qcow2'/><target dev='vda'/></disk>`

func domainFromXML(t *testing.T, inner string) *libvirtxml.Domain {
	t.Helper()
	var d libvirtxml.Domain
	text := `<domain xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'><name>g1</name>` + inner + `</domain>`
	if err := d.Unmarshal(text); err != nil {
		t.Fatal(err)
	}
	return &d
}

var must = check.Must

// fakeSys returns a sysfs tree with the given files.
func fakeSys(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, os.WriteFile(path, []byte(text+"\n"), 0o644))
	}
	return dir
}
