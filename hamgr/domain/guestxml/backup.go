package guestxml

import (
	"fmt"
	"slices"
)

// Contents says which parts of a guest a backup contains.
type Contents struct {
	Disks     []string // targets
	Variables bool     // the UEFI variables
	TPM       bool
}

// Missing lists what the definition refers to but a backup with the given contents does not contain.
func (t Tree) Missing(has Contents) (missing []string) {
	add := func(format string, args ...any) { missing = append(missing, fmt.Sprintf(format, args...)) }
	for _, disk := range t.Devices("disk") {
		source := DiskSource(disk)
		switch {
		case source == "":
		case !slices.Contains(has.Disks, targetOf(disk)):
			add("%s %s (%s)", disk.SelectAttrValue("device", "disk"), targetOf(disk), source)
		case disk.FindElement(".//encryption") != nil:
			add("the libvirt secret of the encrypted disk %s", targetOf(disk))
		}
	}

	for _, name := range []string{"kernel", "initrd", "shim", "dtb"} {
		if e := t.FindElement("os/" + name); e != nil {
			add("%s (%s)", name, textOf(e))
		}
	}
	if t.FindElement("os/varstore") != nil || t.FindElement("os/nvram") != nil && !has.Variables {
		add("the UEFI variables")
	}

	for _, tpm := range t.Devices("tpm") {
		if !has.TPM || tpm.FindElement("backend[@type='emulator']/source") != nil {
			add("the TPM state")
		} else if tpm.FindElement("backend/encryption") != nil {
			add("the libvirt secret that decrypts the TPM state")
		}
	}

	for _, path := range t.FindElements("devices/memory/source/path") {
		add("the persistent memory in %s", textOf(path))
	}
	for _, share := range t.Devices("filesystem") {
		add("the shared directory %s", share.SelectElement("source").NotNil().SelectAttrValue("dir", "of the host"))
	}
	return missing
}

// AddedDisks describes the writable disks of the definition that an earlier definition does not use, either as a
// disk or as a backing file.
func (t Tree) AddedDisks(earlier Tree) (added []string) {
	known := map[[2]string]bool{}
	for _, disk := range earlier.Devices("disk") {
		for e := disk; e != nil; e = e.SelectElement("backingStore") {
			known[[2]string{targetOf(disk), DiskSource(e)}] = true
		}
	}
	for _, disk := range t.Devices("disk") {
		source := DiskSource(disk)
		if IsWritableElement(disk) && !known[[2]string{targetOf(disk), source}] {
			added = append(added, fmt.Sprintf("disk %s (%s)", targetOf(disk), source))
		}
	}
	return added
}

// ForBackup chooses the definition to store in a backup, and lists what the backup then lacks. replicated is the
// definition that belongs to the replica. persistent is the one for the guest's next start, or empty if it is not
// known. It is preferred if the guest is off and still has the same disks.
func ForBackup(replicated, persistent string, off bool, has Contents) (xml string, missing []string, err error) {
	t, err := ReadTree(replicated)
	if err != nil {
		return "", nil, err
	}
	if persistent == "" {
		return replicated, t.Missing(has), nil
	}
	next, err := ReadTree(persistent)
	if err != nil {
		return "", nil, err
	}
	added := next.AddedDisks(t)
	if off && len(added) == 0 && len(t.AddedDisks(next)) == 0 {
		return persistent, next.Missing(has), nil
	}
	missing = t.Missing(has)
	for _, disk := range added {
		missing = append(missing, disk+", which the guest uses only from its next start")
	}
	return replicated, missing, nil
}
