package preflight

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// confFiles configure libvirt's QEMU driver, and the two daemons that can contain it.
var confFiles = []string{"qemu.conf", "libvirtd.conf", "virtqemud.conf"}

// settingRules are the libvirt settings with values that hamgr cannot compensate for. QEMU's user and the ownership of
// its files are not among them, because virt.Host.ChownToQEMU handles those.
var settingRules = []struct {
	code            finding.Code // finding.HostSetting if it is empty
	names           []string
	allowed         []string
	problem, advice string
}{
	{
		code:    core.RiskDiskLocks,
		names:   []string{"lock_manager"},
		allowed: []string{"", "nop"},
		problem: "libvirt permanently releases a guest's disk locks at its first checkpoint, " +
			"so nothing prevents another host from starting a second guest on the same disks",
		advice: "do not rely on these locks for protected guests, or remove the setting and restart libvirt",
	},
	{
		names:   []string{"auto_shutdown_try_save", "auto_shutdown_try_shutdown", "auto_shutdown_poweroff"},
		allowed: []string{"", "none"},
		problem: "when this host shuts down, libvirt stops its guests while hamgr is moving them to other hosts",
		advice:  `set it to "none" and restart libvirt`,
	},
	{
		names:   []string{"auth_unix_rw"},
		allowed: []string{"", "none", "polkit"},
		problem: "libvirt requires a password, which hamgr cannot provide",
		advice:  `set it to "polkit", which needs no password for root, and restart libvirt`,
	},
}

// UnsuitableSettings returns a warning for each setting of libvirt or the kernel that puts protected guests at risk. If
// a file cannot be read, it returns an error together with the warnings from the other files.
func UnsuitableSettings() (finding.List, error) {
	found, err := checkLibvirtSettings(virt.ConfDir)
	return append(found, checkZeroCopy("/sys/module/vhost_net/parameters/experimental_zcopytx")...), err
}

// LockRisk returns the risk core.RiskDiskLocks if libvirt holds locks for the guest, which a checkpoint would release.
func LockRisk(i virt.Info) finding.List { return lockRisk(virt.ConfDir, i) }

func lockRisk(dir string, i virt.Info) finding.List {
	if len(guestxml.WritableDisks(i.Domain))+len(guestxml.Devices(i.Domain).Leases) == 0 {
		return nil
	}
	found, err := checkLibvirtSettings(dir)
	switch {
	case slices.ContainsFunc(found, func(f finding.Finding) bool { return f.Code == core.RiskDiskLocks }):
		return finding.List{finding.Block(core.RiskDiskLocks,
			"libvirt's lock_manager releases its disk locks at the first checkpoint, so a second guest could use its disks").
			Advise("use restart mode, which keeps the locks")}
	case err != nil:
		return finding.List{finding.Block(core.RiskDiskLocks, "cannot tell whether libvirt locks its disks: %v", err).
			Advise("make the file readable for hamgr")}
	}
	return nil
}

func checkLibvirtSettings(dir string) (found finding.List, err error) {
	for _, file := range confFiles {
		path := filepath.Join(dir, file)
		text, readErr := os.ReadFile(path)
		if !errors.Is(readErr, fs.ErrNotExist) {
			err = errors.Join(err, readErr)
		}
		settings := virt.ParseConf(string(text))
		for _, rule := range settingRules {
			for _, name := range rule.names {
				if value := settings[name]; !slices.Contains(rule.allowed, virt.Unquote(value)) {
					found = append(found, finding.Warn(cmp.Or(rule.code, finding.HostSetting),
						"%s has %s = %s: %s", path, name, value, rule.problem).Advise("%s", rule.advice))
				}
			}
		}
	}
	return found, err
}

// DeviceRisk returns the risk of a disk whose image hamgr cannot set aside.
func DeviceRisk(target, path string) finding.Finding {
	return finding.Block(core.RiskBlockDevice, "hamgr cannot rename %s, so after a move its readers get outdated data", path).
		Advise("put %s in a file or a logical volume", target)
}
