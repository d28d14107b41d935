package storage

import (
	"fmt"
	"hash/fnv"
	"os"
	"slices"
	"strings"
	"syscall"
)

// A bitmap resync trusts every block that the guest has not written since the commit in the mark, so it needs proof that
// no pool was restored meanwhile. A sealed copy has that proof in its flush record. The mark of any other copy has a
// stamp: the sum of a hash for each of its files in pools. If hamgr dies between a write and the next mark, the stamp
// does not match, and the resync compares checksums.

func stampOf(file os.FileInfo) uint64 {
	hash := fnv.New64a()
	_, _ = fmt.Fprint(hash, file.Sys().(*syscall.Stat_t).Ino, file.ModTime().UnixNano())
	return hash.Sum64()
}

// stamped returns a copy of n with the stamp of the open files. The caller holds d.mu.
func (d *Disks) stamped(n note) note {
	files := d.files
	if n.Later != "" {
		files = d.allFiles()
	}
	for _, f := range files {
		if f.pool == "" {
			continue
		}
		if stat, err := f.Stat(); err == nil { // Otherwise the stamp will not match.
			n.Stamp += stampOf(stat)
		}
	}
	return n
}

// restamp accounts for hamgr's own writes since the last mark, before a copy is closed. It needs no flush, because an
// unsealed mark is void after a reboot. The caller holds d.mu.
func (d *Disks) restamp() error {
	if !d.whole || d.noted.Sealed || d.kept || d.broken != nil || d.stamped(d.noted) == d.noted {
		return nil
	}
	return d.rewriteMark(d.noted)
}

// mayHaveChanged reports whether the files in pools may differ from those that the mark describes.
func (i Info) mayHaveChanged() bool {
	if i.note.Changed || i.note.Sealed {
		return i.note.Changed || slices.ContainsFunc(i.flushed.Images, changedSince)
	}

	var stamp uint64
	for _, path := range i.Files {
		hasCommits := strings.HasSuffix(path, ".raw") || IsStagingOverlay(path) && i.note.Later != ""
		if !hasCommits || poolOf(path) == "" {
			continue
		}
		stat, err := os.Stat(path)
		if err != nil {
			return true
		}
		stamp += stampOf(stat)
	}
	return stamp != i.note.Stamp
}
