package storage

import (
	"encoding/base64"
	"encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

// A bitmap resync trusts every block that the guest has not written since the commit in the mark, so it needs proof that
// no pool was restored meanwhile. The flush record may be older than that commit, so each mark has a stamp of the files
// in pools. If hamgr dies between a write and the next mark, the stamp does not match, and the resync compares checksums.
// Files that are older than their stamp also make the copy Unclean; see checkVersions.

// stamp summarizes the modification times of some files. A write raises it, and a rollback lowers it.
type stamp struct {
	Files int   `json:"files"`
	Sum   int64 `json:"sum"` // in nanoseconds; it may overflow
	// Each shows a rollback that a write to another file hides in Sum. It has a varint for each file, in base64: the
	// milliseconds between the previous file's time and its own. It is omitted if it does not fit into the mark.
	Each string `json:"each,omitempty"`
}

// fileTimes maps paths to modification times in nanoseconds.
type fileTimes map[string]int64

// timesOf omits the files that cannot be examined.
func timesOf(files []string) fileTimes {
	times := fileTimes{}
	for _, file := range files {
		if stat, err := os.Stat(file); err == nil {
			times[file] = stat.ModTime().UnixNano()
		}
	}
	return times
}

func (t fileTimes) stamp() stamp {
	var sum, previous int64
	var each []byte
	byName := func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) } // A pool can move.
	for _, file := range slices.SortedFunc(maps.Keys(t), byName) {
		sum += t[file]
		millis := time.Duration(t[file]).Milliseconds()
		each, previous = binary.AppendVarint(each, millis-previous), millis
	}
	return stamp{Files: len(t), Sum: sum, Each: base64.RawStdEncoding.EncodeToString(each)}
}

// milliseconds decodes Each, up to its first error.
func (s stamp) milliseconds() (times []int64) {
	each, _ := base64.RawStdEncoding.DecodeString(s.Each)
	var millis int64
	for step, n := binary.Varint(each); n > 0; step, n = binary.Varint(each) {
		millis += step
		times, each = append(times, millis), each[n:]
	}
	return times
}

// before reports whether a file is older in s than in other. Stamps of different numbers of files prove nothing.
func (s stamp) before(other stamp) bool {
	now, then := s.milliseconds(), other.milliseconds()
	older := s.Sum-other.Sum < 0
	for i := range min(len(now), len(then)) {
		older = older || now[i] < then[i]
	}
	return older && s.Files == other.Files
}

// stamped returns a copy of n with the stamp of times, to which it adds the open files. It reads their descriptors,
// which still work after an unmount. A file that cannot be examined keeps its last known time.
func (n note) stamped(times fileTimes, open []*diskFile) note {
	for _, f := range open {
		if stat, err := f.Stat(); err == nil {
			times[f.Name()] = stat.ModTime().UnixNano()
		} else if last := f.lastReading.Load(); last != nil {
			times[f.Name()] = last.modified.UnixNano()
		}
	}
	n.Stamp = times.stamp()
	return n
}

// filesToStamp returns the files in pools that hold the commit of n: those that Open has found, and those that are
// open. The caller holds d.mu.
func (d *Disks) filesToStamp(n note) (found fileTimes, open []*diskFile) {
	found, open = fileTimes{}, d.files
	if n.Session != d.session { // That session may have had more disks.
		maps.Copy(found, d.foundInPools)
	}
	if n.Later != "" {
		open = d.allFiles()
	}
	return found, slices.DeleteFunc(slices.Clone(open), func(f *diskFile) bool { return f.pool == "" })
}

// restamp accounts for hamgr's own writes since the last mark. It needs no flush, because an unsealed mark is void after
// a reboot. The caller holds d.mu.
func (d *Disks) restamp() error {
	found, open := d.filesToStamp(d.noted)
	intact := d.broken == nil || IsUnmounted(d.broken)
	if !d.whole || d.noted.Sealed || d.kept || !intact || len(found)+len(open) == 0 {
		return nil
	}
	return d.rewriteMark(d.noted)
}

// inPools returns the data of the commit's files in pools whose names have a suffix.
func (i Info) inPools(suffix string) (files []string) {
	for _, path := range i.Files {
		if strings.HasSuffix(path, suffix) && poolOf(path) != "" && !i.isObsolete(path) {
			files = append(files, DataOf(path))
		}
	}
	return files
}

// isObsolete reports whether a file is known to belong to a disk that was detached before the commit in the mark.
func (i Info) isObsolete(path string) bool {
	attached := func(disk wire.Disk) bool { return strings.HasPrefix(filepath.Base(path), disk.Target+".") }
	known := i.Hello != nil && i.Hello.Session == i.note.Session && len(i.Hello.Disks) > 0
	return known && !slices.ContainsFunc(i.Hello.Disks, attached)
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
	now, then := timesOf(files).stamp(), i.note.Stamp
	if i.note.Changed || i.note.Sealed {
		return i.note.Changed || now.before(then) || slices.ContainsFunc(i.flushed.Images, changedSince)
	}
	_, err := VersionsOf(files) // Whole seconds can hide a write.
	return err != nil || now.Files != then.Files || now.Sum != then.Sum
}
