package guestxml

import (
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// TPMDir is the directory in which libvirt stores the state of emulated TPMs.
const TPMDir = "/var/lib/libvirt/swtpm"

// VariablesFile returns the path of a guest's UEFI variables, or "" if they are not stored in a file.
func VariablesFile(d *libvirtxml.Domain) string {
	if d == nil {
		return ""
	}
	nvram := valueOrZero(valueOrZero(d.OS).NVRam)
	if nvram.Source != nil {
		return valueOrZero(nvram.Source.File).File
	}
	return strings.TrimSpace(nvram.NVRam)
}

// TPMFile returns the path below dir of the permanent state of a guest's TPM, or "" if it has no emulated TPM.
func TPMFile(dir string, d *libvirtxml.Domain) string {
	t := EmulatedTPM(d)
	switch {
	case t == nil:
		return ""
	case t.Version == "1.2":
		return filepath.Join(dir, d.UUID, "tpm1.2", "tpm-00.permall")
	}
	return filepath.Join(dir, d.UUID, "tpm2", "tpm2-00.permall")
}

// EmulatedTPM returns the TPM for which libvirt runs swtpm, or nil.
func EmulatedTPM(d *libvirtxml.Domain) *libvirtxml.DomainTPMBackendEmulator {
	for _, t := range Devices(d).TPMs {
		if emulator := valueOrZero(t.Backend).Emulator; emulator != nil {
			return emulator
		}
	}
	return nil
}
