package hostcheck

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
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
		"put this line into /etc/tmpfiles.d/shmem-thp.conf: 'w /" + shmemTHPFile + " - - - - advise', " +
			"and run systemd-tmpfiles --create"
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
