// Package hostcheck finds properties of a host that slow protected guests down or limit their modes. They are the
// warnings of hamgr check, which fails only for an unusable libvirt or QEMU. The package starts no goroutines.
package hostcheck

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/qemuversion"
	"github.com/hamgr/hamgr/qmp/colo"
)

const (
	swapsFile    = "proc/swaps"
	releaseFile  = "proc/sys/kernel/osrelease"
	thpFile      = "sys/kernel/mm/transparent_hugepage/enabled"
	shmemTHPFile = "sys/kernel/mm/transparent_hugepage/shmem_enabled"
	holdoffFile  = "sys/module/srcutree/parameters/exp_holdoff"
)

// Kernel returns warnings about the kernel's settings, which it reads from /proc and /sys below root.
func Kernel(root fs.FS, kvm bool) (rows []apiv1.CheckResult) {
	run := func(name string, check func(read reader) (problem, advice string)) {
		var failure error
		r := apiv1.CheckResult{Name: name, OK: true}
		r.Detail, r.Advice = check(func(file string) string {
			text, err := fs.ReadFile(root, file)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				failure = err
			}
			return strings.TrimSpace(string(text))
		})
		if failure != nil {
			r.Unknown, r.Detail, r.Advice = true, failure.Error(), ""
		}
		if r.Detail != "" {
			rows = append(rows, r)
		}
	}
	run("swap", swap)
	run("huge pages", hugePages)
	if kvm {
		run("kernel", slowSRCU)
	}
	return rows
}

// reader returns the contents of a file, or "" if the kernel does not have the feature.
type reader func(file string) string

func swap(read reader) (problem, advice string) {
	if _, areas, _ := strings.Cut(read(swapsFile), "\n"); areas == "" { // The first line is a header.
		return "", ""
	}
	return "swap is enabled, which can stall checkpoints and failovers when memory is short",
		"run swapoff -a, and remove the swap space from /etc/fstab"
}

// hugePages warns if ordinary guests get transparent huge pages but restored ones, whose memory is a memfd, do not.
func hugePages(read reader) (problem, advice string) {
	shared := read(shmemTHPFile)
	disabled := strings.Contains(shared, "[never]") || strings.Contains(shared, "[deny]")
	if !disabled || strings.Contains(read(thpFile), "[never]") {
		return "", ""
	}
	return "guests lose their transparent huge pages when they fail over or move to this host",
		"run echo 'w /" + shmemTHPFile + " - - - - advise' > /etc/tmpfiles.d/shmem-thp.conf && systemd-tmpfiles --create"
}

// slowSRCU warns about kernels before 6.11 (commit c9b35a6f4ede). Each pause of a guest removes one irqfd per virtio
// queue, and these kernels wait for a normal SRCU grace period if the previous one ended less than exp_holdoff
// nanoseconds ago. A value of 0 makes them always wait.
func slowSRCU(read reader) (problem, advice string) {
	var major, minor int
	release := read(releaseFile)
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	affected := err == nil && (major < 6 || major == 6 && minor < 11)
	if !affected || read(holdoffFile) == "1" {
		return "", ""
	}
	return "Linux " + release + ": before 6.11, KVM may add a few milliseconds per virtio queue to each checkpoint",
		"add srcutree.exp_holdoff=1 to the kernel command line, or use Linux 6.12"
}

// QEMU returns the result for a probe of QEMU. A QEMU that starts but cannot take checkpoints is only a warning, because
// it supports restart mode.
func QEMU(r colo.Report, err error, kvm bool) apiv1.CheckResult {
	row := apiv1.CheckResult{Name: "qemu"}
	switch {
	case err != nil:
		row.Detail, row.Advice = err.Error(), r.Advice
	case r.OK && kvm:
		row.OK, row.Detail = true, r.Version+" supports COLO checkpoints with KVM"
	case r.OK:
		row.OK, row.Detail = true, r.Version+" supports COLO checkpoints under emulation"
	case r.Version == "":
		row.Detail, row.Advice = r.Missing, r.Advice
	default:
		row.OK, row.Detail, row.Advice = true, r.Missing, r.Advice+"; or protect guests with --mode restart"
	}
	return row
}

// oldestLibvirt is 8.2.0, the first version that can pass sockets to QEMU's monitor. Every mode needs that.
const oldestLibvirt = 8_002_000

// Libvirt returns the result for a version of libvirt, in libvirt's encoding.
func Libvirt(version uint32) apiv1.CheckResult {
	if version >= oldestLibvirt {
		return apiv1.CheckResult{Name: "libvirt", OK: true, Detail: "connected"}
	}
	return apiv1.CheckResult{
		Name:   "libvirt",
		Detail: "version " + qemuversion.Format(version) + " cannot pass sockets to QEMU, which every mode needs",
		Advice: "install libvirt 8.2 or newer",
	}
}

// espBlocked matches a line of modprobe's configuration that prevents an ESP module from loading.
var espBlocked = regexp.MustCompile(`(?m)^\s*(?:blacklist\s+(esp[46])\b|install\s+(esp[46])\s+\S*(?:false|true)\b)`)

// ESPAdvice tells the user how to get the kernel's ESP support. It reads modprobe's configuration below root, because
// administrators block these modules to work around vulnerabilities.
func ESPAdvice(root fs.FS) string {
	for _, dir := range []string{"etc", "run", "usr/local/lib", "usr/lib", "lib"} {
		files, _ := fs.Glob(root, dir+"/modprobe.d/*.conf") // The pattern is valid.
		for _, file := range files {
			text, _ := fs.ReadFile(root, file) // An unreadable file only makes the advice less specific.
			if m := espBlocked.FindStringSubmatch(string(text)); m != nil {
				return fmt.Sprintf("/%s blocks %s, perhaps for security: if the kernel has been fixed, "+
					"remove that rule and run modprobe %[2]s", file, m[1]+m[2])
			}
		}
	}
	return "run modprobe -a esp4 esp6 nf_tables"
}
