package preflight

import (
	"testing"

	"libvirt.org/go/libvirtxml"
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

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
