package input

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// keepTap opens the file of a tap that another process has open (pidfd_getfd(2), Linux 5.6; needs
// CAP_SYS_PTRACE). A tap exists as long as somebody has it open. So the tap of a guest whose QEMU was
// killed stays, and what the network sends there until it learns where the guest is now is copied. A
// bridge without the tap would drop it.
func keepTap(pid int, tap string) (fd int, err error) {
	p, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return -1, fmt.Errorf("process %d, which has %s open: %w", pid, tap, err)
	}
	defer unix.Close(p)
	files, err := tunFiles(pid)
	if err != nil {
		return -1, err
	}
	if fd, err = copyFile(p, files, tap); err != nil {
		return -1, fmt.Errorf("the file of %s in process %d: %w", tap, pid, err)
	}
	return fd, nil
}

// tunFiles are the numbers that a process has for files of /dev/net/tun.
func tunFiles(pid int) (files []int, err error) {
	proc := fmt.Sprintf("/proc/%d/fd", pid)
	all, err := os.ReadDir(proc)
	if err != nil {
		return nil, err
	}
	for _, f := range all {
		to, _ := os.Readlink(filepath.Join(proc, f.Name()))
		if n, err := strconv.Atoi(f.Name()); err == nil && to == "/dev/net/tun" {
			files = append(files, n)
		}
	}
	return files, nil
}

// copyFile finds the file of a tap among those of a process, which may have closed some since.
func copyFile(pidfd int, files []int, tap string) (fd int, err error) {
	for _, theirs := range files {
		fd, err := unix.PidfdGetfd(pidfd, theirs, 0)
		if errors.Is(err, unix.EBADF) {
			continue
		}
		if err != nil {
			return -1, err
		}
		if isTap(fd, tap) {
			return fd, nil
		}
		unix.Close(fd)
	}
	return -1, errors.New("not found")
}

// isTap says whether a file is the tap of that name in this network namespace. The process may have
// another tap of that name elsewhere.
func isTap(fd int, tap string) bool {
	req, err := unix.NewIfreq("")
	if err != nil || unix.IoctlIfreq(fd, unix.TUNGETIFF, req) != nil || req.Name() != tap {
		return false
	}
	ns, err := unix.IoctlRetInt(fd, unix.TUNGETDEVNETNS)
	if err != nil {
		return false
	}
	defer unix.Close(ns)
	var its, ours unix.Stat_t
	err = errors.Join(unix.Fstat(ns, &its), unix.Stat("/proc/thread-self/ns/net", &ours))
	return err == nil && its.Ino == ours.Ino
}
