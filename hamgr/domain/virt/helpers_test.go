package virt

import (
	"github.com/hamgr/hamgr/test/check"
)

const bootedDisk = `<disk type='file' device='disk'><source file='/x/vda.qcow2'/><target dev='vda'/></disk>`

func pciDevice(bus string) string {
	return `<hostdev mode='subsystem' type='pci'><source><address domain='0x0000' bus='` + bus +
		`' slot='0x00' function='0x0'/></source></hostdev>`
}

var must = check.Must
