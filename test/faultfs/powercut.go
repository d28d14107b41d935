package faultfs

// #include "trap.h"
import "C"

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/durable"
)

// Only a flush of a file makes its content durable, and only a flush of a directory makes its entries durable.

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

// CutPower leaves what a device could contain after a power cut. Each directory, each file's size and each page either
// keeps its content or returns to its last flush. survival is the probability of the former. Nothing may use the file
// system meanwhile.
func (f *FS) CutPower(survival float64, seed uint64) error {
	f.Inject(Fault{})
	c := powerCut{cached: map[inode]version{}, survival: survival, random: rand.New(rand.NewPCG(seed, 0))}
	return errors.Join(c.cut(f.Tmpfs), c.cut(f.Second))
}

func (c powerCut) cut(f *Tmpfs) error {
	root, err := c.readTree(f.dir + "/")
	if err != nil {
		return err
	}
	size, _, err := f.Space()
	if err = errors.Join(err, f.Resize(unlimited)); err != nil { // Deleted files can return.
		return err
	}
	if err := c.restoreDir(f.dir, root, c.cached[root].entries); err != nil {
		return err
	}
	flush := func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type() == fs.ModeSymlink {
			return err
		}
		return durable.SyncDir(path)
	}
	return errors.Join(filepath.WalkDir(f.dir+"/", flush), f.Resize(size))
}

type powerCut struct {
	cached   map[inode]version // of the inodes that have a name
	survival float64
	random   *rand.Rand
}

func (c powerCut) readTree(path string) (inode, error) {
	var stat unix.Stat_t
	err := unix.Lstat(path, &stat)
	node, now := inodeOf(stat), version{modified: stat.Mtim, entries: map[string]inode{}}
	var entries []fs.DirEntry
	if err == nil && node.kind == unix.DT_DIR {
		entries, err = os.ReadDir(path)
	} else if err == nil && node.kind == unix.DT_REG {
		now.data, err = os.ReadFile(path)
	}
	for i := 0; i < len(entries) && err == nil; i++ {
		name := entries[i].Name()
		now.entries[name], err = c.readTree(filepath.Join(path, name))
	}
	c.cached[node] = now
	return node, err
}

// pick returns one of the two versions of an inode.
func (c powerCut) pick(node inode, flushed version) version {
	if now, linked := c.cached[node]; linked && c.random.Float64() < c.survival {
		return now
	}
	return flushed
}

// restoreDir changes the directory at path, which has the given entries now.
func (c powerCut) restoreDir(path string, dir inode, present map[string]inode) (err error) {
	entries := c.pick(dir, dir.flushed()).entries
	for name, node := range present {
		if entries[name] != node {
			err = errors.Join(err, os.RemoveAll(filepath.Join(path, name)))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		node, child := entries[name], filepath.Join(path, name)
		var now version
		if present[name] == node {
			now = c.cached[node]
		}
		switch {
		case node.kind == unix.DT_DIR:
			err = errors.Join(err, os.MkdirAll(child, 0o711), c.restoreDir(child, node, now.entries))
		case node.kind == unix.DT_REG:
			if kept := c.mix(node); present[name] != node || !bytes.Equal(kept.data, now.data) {
				err = errors.Join(err, WriteSparse(child, kept.data),
					unix.UtimesNano(child, []unix.Timespec{kept.modified, kept.modified}))
			}
		case present[name] != node:
			err = errors.Join(err, os.Symlink(string(node.flushed().data), child))
		}
	}
	return err
}

// mix returns what is left of a file.
func (c powerCut) mix(node inode) version {
	flushed := node.flushed()
	kept := c.pick(node, flushed)
	if size := len(kept.data); size > pageSize {
		kept.data = make([]byte, 0, size)
		for at := 0; at < size; at += pageSize {
			kept.data = append(kept.data, c.pick(node, flushed).page(at, size)...)
		}
	}
	return kept
}

// WriteSparse is like os.WriteFile, but leaves holes for pages of zeroes.
func WriteSparse(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	var zeroes [pageSize]byte
	for at := 0; at < len(data) && err == nil; at += pageSize {
		if page := data[at:min(at+pageSize, len(data))]; !bytes.Equal(page, zeroes[:len(page)]) {
			_, err = unix.Pwritev(int(file.Fd()), [][]byte{page}, int64(at)) // Unlike pwrite, this is not intercepted.
		}
	}
	return errors.Join(err, file.Truncate(int64(len(data))))
}
