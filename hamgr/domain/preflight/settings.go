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
)

// confFiles are of the QEMU driver, and of the daemon that has it.
var confFiles = []string{"qemu.conf", "libvirtd.conf", "virtqemud.conf"}

// Setting is one of a host with which protected guests are worse off.
type Setting struct {
	Text   string // as it is in its file, and what is wrong with it
	Advice string
}

func (s Setting) String() string { return s.Text + "; " + s.Advice }

// unsuited are the settings that hamgr cannot make up for. Who runs QEMU and whose its files are, libvirt says itself: see own.
var unsuited = []struct {
	name   string
	fits   []string // values
	why    string
	advice string
}{
	{"lock_manager", []string{"", "nop"}, "libvirt permanently releases a guest's disk locks at its first checkpoint, so nothing prevents another host from starting a second guest on the same disks",
		"do not rely on these locks for protected guests, or remove the setting and restart libvirt"},
	{"auto_shutdown_try_save", none, shutdownToo, setNone},
	{"auto_shutdown_try_shutdown", none, shutdownToo, setNone},
	{"auto_shutdown_poweroff", none, shutdownToo, setNone},
	{"auth_unix_rw", []string{"", "none", "polkit"}, "libvirt requires a password, which hamgr cannot provide", `set it to "polkit", which needs no password for root, and restart libvirt`},
}

var none = []string{"", "none"}

const (
	shutdownToo = "when this host shuts down, libvirt stops its guests while hamgr is moving them to other hosts"
	setNone     = `set it to "none" and restart libvirt`
)

// UnsuitableSettings are the settings of this host, mostly its libvirt's, with which protected guests are worse off.
func UnsuitableSettings() ([]Setting, error) {
	list, err := unsuitedIn(virt.ConfDir)
	return append(list, zeroCopy(zeroCopyFile)...), err
}

func unsuitedIn(dir string) (list []Setting, err error) {
	for _, name := range confFiles {
		path := filepath.Join(dir, name)
		text, e := os.ReadFile(path)
		if e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
		has := virt.ParseConf(string(text))
		for _, u := range unsuited {
			if value, set := has[u.name]; set && !slices.Contains(u.fits, virt.Unquote(value)) {
				list = append(list, Setting{fmt.Sprintf("%s has %s = %s: %s", path, u.name, value, u.why), u.advice})
			}
		}
	}
	return list, err
}

// zeroCopyFile has a parameter of vhost's. With it, vhost waits at each stop of a guest until nobody has one of its packets any more
// (vhost_net_ubuf_put_and_wait). hamgr has them until the checkpoint is committed, for which the guest has to stop.
const zeroCopyFile = "/sys/module/vhost_net/parameters/experimental_zcopytx"

func zeroCopy(file string) []Setting {
	if text := virt.ReadSysFile(file); text != "" && text != "0" {
		return []Setting{{fmt.Sprintf("%s is %s: a guest that sends packets may freeze at its next checkpoint, because vhost waits for packets that hamgr buffers", file, text),
			"set options vhost_net experimental_zcopytx=0 in /etc/modprobe.d, and reboot"}}
	}
	return nil
}

// SlowKernel says what this host's kernel does to the checkpoints of guests with KVM, if that takes time.
func SlowKernel() *Setting {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return nil
	}
	return slowKernel(unix.ByteSliceToString(u.Release[:]))
}

// slowKernel: when QEMU lets a guest go on, it registers each virtio queue with KVM, and takes it back at the next stop. Since Linux 6.18
// (7d9a0273c459) a registration begins a grace period that is not expedited, and whoever takes one back waits for its end.
func slowKernel(release string) *Setting {
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil || major < 6 || major == 6 && minor < 18 {
		return nil
	}
	return &Setting{"Linux " + release + ": since 6.18, KVM can add a few milliseconds to each checkpoint", "if that is too long for your guests, boot an older kernel, such as 6.12"}
}
