package archive

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/internal/inflight"
)

// A backup or a restored image may share its device with the guests of this host. The commands also run without a
// daemon, so they learn of the guests' I/O from the kernel.

// guestPIDFiles matches the files in which libvirt records the process of each running guest.
const guestPIDFiles = "/run/libvirt/qemu/*.pid"

func newYielder() *inflight.Yielder {
	return inflight.NewYielder(pagesOfGuests(guestPIDFiles, "/proc"))
}

// pagesOfGuests returns a Counter for the pages that processes read from storage and write to it. A process that cannot
// be examined counts as idle.
func pagesOfGuests(pidFiles, proc string) inflight.Counter {
	const pageSize = 4096
	var total uint64
	var before map[string]uint64 // by process
	return func() uint64 {
		now := map[string]uint64{}
		paths, _ := filepath.Glob(pidFiles)
		for _, path := range paths {
			pid, _ := os.ReadFile(path)
			file := filepath.Join(proc, strings.TrimSpace(string(pid)), "io")
			if bytes, ok := storageBytes(file); ok {
				if last, known := before[file]; known && bytes > last {
					total += bytes - last
				}
				now[file] = bytes
			}
		}
		before = now
		return total / pageSize
	}
}

// storageBytes adds up the traffic in a file that has the format of /proc/PID/io.
func storageBytes(path string) (bytes uint64, ok bool) {
	text, err := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); name == "read_bytes" || name == "write_bytes" {
			n, _ := strconv.ParseUint(strings.TrimSpace(value), 10, 64)
			bytes += n
		}
	}
	return bytes, err == nil
}
