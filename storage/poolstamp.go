package storage

import (
	"fmt"
	"slices"
	"strings"
)

// A bitmap resync trusts every block that the guest has not written since the commit in the mark, so it needs proof that
// no pool was restored meanwhile. The flush record may be older than that commit, so each mark has a stamp of the files
// in pools. If hamgr dies between a write and the next mark, the stamp does not match, and the resync compares checksums.
// Files that are older than their stamp also make the copy Unclean; see checkVersions.

// stamp summarizes the modification times of some files. A write raises it, and a rollback lowers it.
type stamp struct {
	Files int   `json:"files"`
	Sum   int64 `json:"sum"` // in nanoseconds; it may overflow
}

// stampOf omits the files whose versions are unknown.
func stampOf(files []string) (s stamp) {
	for _, file := range files {
		if v, err := VersionsOf([]string{file}); err == nil {
			s = stamp{s.Files + 1, s.Sum + v[0].Modified}
		}
	}
	return s
}

func (s stamp) before(other stamp) bool { return s.Files == other.Files && s.Sum-other.Sum < 0 }

// stamped returns a copy of n with the current stamp of the files.
func (n note) stamped(files []string) note {
	n.Stamp = stampOf(files)
	return n
}

// filesToStamp returns the files in pools that hold the commit of n. The caller holds d.mu.
func (d *Disks) filesToStamp(n note) []string {
	open, files := d.files, slices.Clone(d.foundInPools)
	if n.Later != "" {
		open = d.allFiles()
	}
	for _, f := range open {
		if f.pool != "" && !slices.Contains(files, f.Name()) {
			files = append(files, f.Name())
		}
		if i := slices.Index(files, f.Name()); i >= 0 && IsUnmounted(d.broken) { // Only the descriptor reaches the file.
			files[i] = fmt.Sprintf("/proc/self/fd/%d", f.Fd())
		}
	}
	return files
}

// restamp accounts for hamgr's own writes since the last mark. It needs no flush, because an unsealed mark is void after
// a reboot. The caller holds d.mu.
func (d *Disks) restamp() error {
	files := d.filesToStamp(d.noted)
	if !d.whole || d.noted.Sealed || d.kept || len(files) == 0 {
		return nil
	}
	// The image of a detached disk is not open, so it cannot be examined in an unmounted pool.
	if d.broken != nil && (!IsUnmounted(d.broken) || stampOf(files).Files < len(files)) {
		return nil
	}
	return d.rewriteMark(d.noted)
}

// inPools returns the data of the copy's files in pools whose names have a suffix.
func (i Info) inPools(suffix string) (files []string) {
	for _, path := range i.Files {
		if strings.HasSuffix(path, suffix) && poolOf(path) != "" {
			files = append(files, DataOf(path))
		}
	}
	return files
}

// stampedFiles is filesToStamp for a copy that is not open.
func (i Info) stampedFiles() []string {
	if i.note.Later == "" {
		return i.inPools(".raw")
	}
	return append(i.inPools(".raw"), i.inPools(stagingSuffix)...)
}

// mayHaveChanged reports whether the files in pools may differ from those that the mark describes.
func (i Info) mayHaveChanged() bool {
	files := i.stampedFiles()
	if i.note.Changed || i.note.Sealed {
		return i.note.Changed || stampOf(files).before(i.note.Stamp) || slices.ContainsFunc(i.flushed.Images, changedSince)
	}
	return i.note.Stamp.Files != len(files) || i.note.Stamp != stampOf(files)
}
