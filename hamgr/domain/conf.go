package domain

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// confDir has libvirt's configuration.
const confDir = "/etc/libvirt"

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

// Unsuited are the settings of this host, mostly its libvirt's, with which protected guests are worse off.
func Unsuited() ([]Setting, error) {
	list, err := unsuitedIn(confDir)
	return append(list, zeroCopy(zeroCopyFile)...), err
}

func unsuitedIn(dir string) (list []Setting, err error) {
	for _, name := range confFiles {
		path := filepath.Join(dir, name)
		text, e := os.ReadFile(path)
		if e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
		has := settings(string(text))
		for _, u := range unsuited {
			if value, set := has[u.name]; set && !slices.Contains(u.fits, unquoted(value)) {
				list = append(list, Setting{fmt.Sprintf("%s has %s = %s: %s", path, u.name, value, u.why), u.advice})
			}
		}
	}
	return list, err
}

// statement is a comment or a setting in a file of libvirt's (virconf.c): a number, a string, or a list that may have several lines.
var statement = regexp.MustCompile(`^(?:#[^\r\n]*|([A-Za-z]\w*)[ \t]*=[ \t]*("""(?s:.*?)"""|"[^"\r\n]*"|'[^'\r\n]*'|[-+]?[0-9]+|\[[^\]]*\]))`)

// settings are those of a file, as they are written there. The first one of a name counts, as for libvirt. What libvirt could not read is
// left out: it has not started with that.
func settings(text string) map[string]string {
	out := map[string]string{}
	text = strings.TrimPrefix(text, "\ufeff")
	for {
		if text = strings.TrimLeft(text, " \t\r\n;"); text == "" {
			return out
		}
		found := statement.FindStringSubmatch(text)
		if found == nil {
			_, text, _ = strings.Cut(text, "\n")
			continue
		}
		if _, set := out[found[1]]; !set && found[1] != "" {
			out[found[1]] = found[2]
		}
		text = text[len(found[0]):]
	}
}

// unquoted is the text of a string.
func unquoted(value string) string {
	for _, quote := range []string{`"""`, `"`, `'`} {
		if inner, ok := strings.CutPrefix(value, quote); ok {
			return strings.TrimSuffix(inner, quote)
		}
	}
	return value
}

// zeroCopyFile has a parameter of vhost's. With it, vhost waits at each stop of a guest until nobody has one of its packets any more
// (vhost_net_ubuf_put_and_wait). hamgr has them until the checkpoint is committed, for which the guest has to stop.
const zeroCopyFile = "/sys/module/vhost_net/parameters/experimental_zcopytx"

func zeroCopy(file string) []Setting {
	if text := textIn(file); text != "" && text != "0" {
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
