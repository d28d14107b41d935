package guestxml

import (
	"slices"

	"libvirt.org/go/libvirtxml"
)

// A new protection is checked more strictly than a new replication session. Earlier releases accepted some guests that
// are now refused, and those stay protected, because an incomplete replica is better than none.

// AdmissionProblems returns the reasons to refuse a new protection in mode buffer or checkpoint. text is the definition
// that d was parsed from, which is needed for the elements that libvirtxml does not know.
func AdmissionProblems(text string, d *libvirtxml.Domain) []string {
	return slices.Concat(Problems(d), VSockProblems(d), customTPMProblems(d), hyperVProblems(d),
		found(writableFirmware(d)), hostStateProblems(text))
}

// BootAdmissionProblems is AdmissionProblems for mode restart. The result is never nil, because the API distinguishes
// an empty list from a missing one.
func BootAdmissionProblems(text string, d *libvirtxml.Domain) []string {
	return append([]string{}, slices.Concat(BootProblems(d), hostStateProblems(text))...)
}

// hostStateProblems finds state in files of the host that neither replicas nor backups contain.
func hostStateProblems(text string) []string {
	t, err := ReadTree(text)
	if err != nil {
		return []string{err.Error()}
	}
	return found(
		problem{t.FindElement("os/varstore") != nil,
			"its UEFI variables are in a <varstore>, which hamgr can neither replicate nor back up; " +
				"use a firmware that stores them in <nvram>"},
		problem{t.FindElement("devices/memory/source/path") != nil,
			"it has persistent memory (nvdimm or virtio-pmem), whose file hamgr can neither replicate nor back up; " +
				"move the data to a disk"},
	)
}

// hyperVProblems refuses re-enlightenment without a fixed TSC frequency. Once the guest has enabled it, QEMU still
// saves the guest's state, but refuses to load it on any host.
func hyperVProblems(d *libvirtxml.Domain) []string {
	enabled := valueOrZero(valueOrZero(valueOrZero(d.Features).HyperV).ReEnlightenment).State == "on"
	return found(problem{enabled && !hasTSCFrequency(d),
		"it has Hyper-V re-enlightenment without a TSC frequency, so QEMU could not load its checkpoints; " +
			"remove <reenlightenment>, or set a frequency for the tsc timer"})
}

func customTPMProblems(d *libvirtxml.Domain) []string {
	if tpm := EmulatedTPM(d); tpm == nil || tpm.Source == nil {
		return nil
	}
	return []string{"its TPM state is at a custom location, which hamgr can neither replicate nor back up; " +
		"remove <source> from <tpm>, and move the state to " + TPMFile(TPMDir, d)}
}
