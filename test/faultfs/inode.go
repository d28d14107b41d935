package faultfs

// #include "trap.h"
import "C"

import (
	"encoding/binary"
	"unsafe"

	"golang.org/x/sys/unix"
)

const pageSize = 4096

// inode identifies a file, a directory or a symbolic link. A tmpfs does not reuse the numbers.
type inode struct {
	device, number uint64
	kind           byte // such as unix.DT_DIR
}

func inodeOf(stat unix.Stat_t) inode {
	return inode{stat.Dev, stat.Ino, byte(stat.Mode & unix.S_IFMT >> 12)}
}

// version is the content of an inode at some time.
type version struct {
	data     []byte
	modified unix.Timespec
	entries  map[string]inode
}

// page returns the part of a page that is within size. Anything beyond the version's own end reads as zeroes.
func (v version) page(at, size int) []byte {
	length := min(pageSize, size-at)
	if at+length <= len(v.data) {
		return v.data[at : at+length]
	}
	page := make([]byte, length)
	copy(page, v.data[min(at, len(v.data)):])
	return page
}

// flushed returns the durable version, whose data is valid until the next flush.
func (n inode) flushed() (v version) {
	f := C.faultfs_flushed(C.uint64_t(n.device), C.uint64_t(n.number))
	if f == nil {
		return v
	}
	v.data = unsafe.Slice((*byte)(unsafe.Pointer(f.data)), f.length)
	v.modified = unix.Timespec{Sec: int64(f.modified.tv_sec), Nsec: int64(f.modified.tv_nsec)}
	if n.kind == unix.DT_DIR {
		v.entries = parseEntries(n.device, v.data)
	}
	return v
}

// parseEntries decodes the output of getdents64.
func parseEntries(device uint64, data []byte) map[string]inode {
	var d unix.Dirent
	entries := map[string]inode{}
	for ; len(data) > 0; data = data[binary.NativeEndian.Uint16(data[unsafe.Offsetof(d.Reclen):]):] {
		if name := unix.ByteSliceToString(data[unsafe.Offsetof(d.Name):]); name != "." && name != ".." {
			entries[name] = inode{device, binary.NativeEndian.Uint64(data), data[unsafe.Offsetof(d.Type)]}
		}
	}
	return entries
}
