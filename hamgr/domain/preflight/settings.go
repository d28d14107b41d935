package preflight

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
)

// confFiles configure libvirt's QEMU driver, and the two daemons that can contain it.
var confFiles = []string{"qemu.conf", "libvirtd.conf", "virtqemud.conf"}

// settingRules are the libvirt settings with values that hamgr cannot compensate for. QEMU's user and the ownership of
// its files are not among them, because virt.Host.ChownToQEMU handles those.
var settingRules = []struct {
	names           []string
	allowed         []string
	problem, advice string
}{
	{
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
					found = append(found, finding.Warn(finding.HostSetting,
						"%s has %s = %s: %s", path, name, value, rule.problem).Advise("%s", rule.advice))
				}
			}
		}
	}
	return found, err
}

// checkZeroCopy warns about vhost's zero-copy transmission, which can cause a deadlock. To pause a guest, vhost waits
// until all its packets have been released (vhost_net_ubuf_put_and_wait). hamgr holds those packets until the next
// checkpoint, which needs that pause.
func checkZeroCopy(parameterFile string) finding.List {
	value := virt.ReadSysFile(parameterFile)
	if value == "" || value == "0" {
		return nil
	}
	return finding.List{finding.Warn(finding.HostSetting, "%s is %s: a guest that sends packets may freeze at its "+
		"next checkpoint, because vhost waits for packets that hamgr buffers", parameterFile, value).
		Advise("set options vhost_net experimental_zcopytx=0 in /etc/modprobe.d, and reboot")}
}

// SlowKernel returns a warning if this host's kernel makes the checkpoints of KVM guests slower.
func SlowKernel() finding.List {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return nil
	}
	return checkKernelRelease(unix.ByteSliceToString(u.Release[:]))
}

// checkKernelRelease warns about Linux 6.18 and later. QEMU registers each virtio queue with KVM when it resumes a
// guest, and unregisters it at the next pause. Since kernel commit 7d9a0273c459, registering starts a grace period that
// is not expedited, and unregistering waits for its end.
func checkKernelRelease(release string) finding.List {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	if err != nil || major < 6 || major == 6 && minor < 18 {
		return nil
	}
	return finding.List{finding.Warn(finding.HostSetting,
		"Linux %s: since 6.18, KVM can add a few milliseconds to each checkpoint", release).
		Advise("if that is too long for your guests, boot an older kernel, such as 6.12")}
}
