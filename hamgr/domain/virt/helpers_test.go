package virt

import (
	"testing"
)

const bootedDisk = `<disk type='file' device='disk'><source file='/x/vda.qcow2'/><target dev='vda'/></disk>`

func pciDevice(bus string) string {
	return `<hostdev mode='subsystem' type='pci'><source><address domain='0x0000' bus='` + bus +
		`' slot='0x00' function='0x0'/></source></hostdev>`
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
