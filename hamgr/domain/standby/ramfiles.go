package standby

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// memfdPrefix starts the name that /proc shows for the file of a memory backend (backends/hostmem-memfd.c in QEMU).
const memfdPrefix = "/memfd:memory-backend-memfd"

// memfd is the file of one memory backend of a QEMU process.
type memfd struct {
	path    string // below /proc; valid while QEMU runs
	size    uint64
	address uint64 // at which QEMU has mapped it
}

// findRAMFiles returns the files that hold the standby's memory, by the name of their RAM block.
func (s *Standby) findRAMFiles(ctx context.Context, def *libvirtxml.Domain) (map[string]string, error) {
	files, err := memfdsOf(s.PID)
	if err != nil {
		return nil, fmt.Errorf("find the RAM files of QEMU (process %d): %w", s.PID, err)
	}
	blocks := map[string]preflight.RAMBlock{guestxml.MainRAM: {Size: guestxml.MemoryOf(def)}}
	if len(guestxml.Cells(def)) > 0 { // Only these guests depend on QEMU's table, which is not a stable interface.
		blocks, err = preflight.QueryRAMBlocks(ctx, s.host, s.Name)
		if err != nil {
			return nil, fmt.Errorf("list the RAM blocks of QEMU (process %d): %w", s.PID, err)
		}
	}
	return matchRAMFiles(files, blocks, guestxml.MemoryOf(def))
}

// matchRAMFiles assigns each file to the block that has its size and its address. The files that match must hold at
// least total bytes. All files have the same name, and QEMU before 8.0 reports no addresses, so it is an error if the
// sizes are ambiguous then. A guess could swap two cells and corrupt the guest at a failover.
func matchRAMFiles(files []memfd, blocks map[string]preflight.RAMBlock, total uint64) (map[string]string, error) {
	paths := map[string]string{}
	var matched uint64
	for _, f := range files {
		fits := 0
		for name, b := range blocks {
			if b.Size != f.size || b.Address != 0 && b.Address != f.address {
				continue
			}
			fits++
			if fits > 1 || paths[name] != "" {
				return nil, fmt.Errorf("QEMU does not report which of its RAM blocks of %d MiB is which; "+
					"install QEMU 8.0 or newer, or give the guest's NUMA cells and DIMMs different sizes", f.size>>20)
			}
			paths[name] = f.path
			matched += f.size
		}
	}
	if matched < total {
		return nil, fmt.Errorf("QEMU has shared RAM files for only %d of the guest's %d bytes", matched, total)
	}
	return paths, nil
}

// memfdsOf returns the memory backends that a QEMU process has open and mapped.
func memfdsOf(pid int) (files []memfd, err error) {
	maps, err := os.ReadFile(virt.ProcPath(pid, "maps"))
	if err != nil {
		return nil, err
	}
	addresses := mappedFiles(string(maps))
	paths, _ := filepath.Glob(virt.ProcPath(pid, "fd/*")) // The pattern is valid.
	for _, path := range paths {
		target, err := os.Readlink(path)
		if err != nil || !strings.HasPrefix(target, memfdPrefix) { // QEMU may have closed another file meanwhile.
			continue
		}
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil {
			return nil, &os.PathError{Op: "stat", Path: path, Err: err}
		}
		files = append(files, memfd{path, uint64(st.Size), addresses[fileID{st.Dev, st.Ino}]})
	}
	return files, nil
}

type fileID struct{ device, inode uint64 }

// mappedFiles returns the address of each file whose start is mapped, according to proc_pid_maps(5).
func mappedFiles(maps string) map[fileID]uint64 {
	addresses := map[fileID]uint64{}
	for line := range strings.Lines(maps) {
		var start, end, offset, inode uint64
		var major, minor uint32
		var permissions string
		_, err := fmt.Sscanf(line, "%x-%x %s %x %x:%x %d", &start, &end, &permissions, &offset, &major, &minor, &inode)
		if err == nil && offset == 0 {
			addresses[fileID{unix.Mkdev(major, minor), inode}] = start
		}
	}
	return addresses
}
