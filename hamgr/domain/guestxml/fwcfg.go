package guestxml

import (
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// FirmwareConfigFiles returns the files that QEMU passes to the guest through fw_cfg, such as an Ignition
// configuration. QEMU does not start without them, even if the guest only reads them at its first boot.
func FirmwareConfigFiles(d *libvirtxml.Domain) (paths []string) {
	for _, info := range d.SysInfo {
		for _, entry := range valueOrZero(info.FWCfg).Entry {
			if filepath.IsAbs(entry.File) {
				paths = append(paths, entry.File)
			}
		}
	}
	previous := ""
	for _, arg := range valueOrZero(d.QEMUCommandline).Args {
		if path := fileOption(arg.Value); strings.TrimLeft(previous, "-") == "fw_cfg" && filepath.IsAbs(path) {
			paths = append(paths, path)
		}
		previous = arg.Value
	}
	return paths
}

// fileOption returns the value of file= in a list of QEMU options, where two commas stand for a literal one.
func fileOption(options string) string {
	for option := range strings.SplitSeq(strings.ReplaceAll(options, ",,", "\x00"), ",") {
		if path, ok := strings.CutPrefix(option, "file="); ok {
			return strings.ReplaceAll(path, "\x00", ",")
		}
	}
	return ""
}
