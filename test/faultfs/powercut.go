package faultfs

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/durable"
)

// Only a flush of a file makes its content durable, and only a flush of a directory makes its entries durable.

// CutPower leaves what a device could contain after a power cut. Each directory, each file's size and each page either
// keeps its content or returns to its last flush. survival is the probability of the former. Nothing may use the file
// system meanwhile.
func (f *FS) CutPower(survival float64, seed uint64) error {
	f.Inject(Fault{})
	c := powerCut{cached: map[inode]version{}, survival: survival, random: rand.New(rand.NewPCG(seed, 0))}
	return errors.Join(c.cut(f.Tmpfs), c.cut(f.Second))
}

// cut applies the power cut to one file system, and makes the result durable.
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

// powerCut is the state of one call of CutPower.
type powerCut struct {
	cached   map[inode]version // of the inodes that have a name
	survival float64
	random   *rand.Rand
}

// readTree records the current version of every inode at or below path, and returns the inode of path.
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
	present, err = undoRenames(path, present, entries)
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

// undoRenames gives files the names that they have in wanted, so that they keep their inodes and their attributes. It
// returns the entries of the directory afterwards.
func undoRenames(dir string, present, wanted map[string]inode) (now map[string]inode, err error) {
	const mark = ".faultfs" // One file may need the name of another.
	now = maps.Clone(present)
	var moved []string
	for to, node := range wanted {
		for from, candidate := range now {
			if node.kind == unix.DT_REG && candidate == node && wanted[from] != node && present[to] != node {
				err = errors.Join(err, os.Rename(filepath.Join(dir, from), filepath.Join(dir, to+mark)))
				delete(now, from)
				moved = append(moved, to)
				break
			}
		}
	}
	for _, name := range moved {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.RemoveAll(path), os.Rename(path+mark, path))
		now[name] = wanted[name]
	}
	return now, err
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
