package storage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// This file derives the state of a copy from its metadata files (see metadata.go).

// Role says whether a guest has run from a copy.
type Role string

// The roles. The role of a copy is empty if its directory cannot be read.
const (
	RolePrimary Role = "primary" // a guest runs or ran from it
	RoleReplica Role = "replica" // no guest ever did
)

// State says what a copy is good for, as far as its own metadata can tell.
type State string

// The states.
const (
	// Inconsistent is a copy whose initial copy or in-place resync is unfinished, or was lost in a power cut.
	Inconsistent State = "inconsistent"
	// Consistent is an exact image of a commit. Only the cluster knows whether the guest has written more since.
	Consistent State = "consistent"
	// Unclean is a copy whose host rebooted before a final flush. It contains the last flush and any subset of the
	// later writes, so it is not crash-consistent. A copy that is Altered also has this state.
	Unclean State = "unclean"
	// Failed is a copy that has lost writes to an I/O error, or has lost an image.
	Failed State = "failed"
	// Unknown is a copy whose metadata cannot be read.
	Unknown State = "unknown"
)

// Info describes the copy in a directory.
type Info struct {
	Role  Role
	State State
	// Err is the reason for the states Failed and Unknown, and for Inconsistent if the copy has had a commit.
	Err error
	// Altered means that another program has changed an image in a pool, so its content is not known. Err names it.
	Altered bool

	// Commit is the last commit that the metadata records. Its epoch is 0 if there has been none.
	Commit wire.Moment
	// Until is set for a copy that can be booted: it contains every write that was acknowledged before that time.
	Until time.Time
	// FlushedAt is the same for the writes that are known to be on the device.
	FlushedAt time.Time
	// Hello describes the guest as of Commit. It is nil once libvirt has a definition of the guest.
	Hello *wire.Hello

	// Files are the paths of the images and metadata that hamgr has created.
	Files []string

	note    note        // the part of the mark that applies
	flushed flushRecord // of the session of Commit
}

// HasOverlay reports whether the copy depends on an image on shared storage.
func (i Info) HasOverlay() bool {
	return slices.ContainsFunc(i.Files, func(path string) bool { return filepath.Ext(path) == ".qcow2" })
}

// Usage returns the bytes that the copy's images take on a file system.
func (i Info) Usage(on FileSystem) (bytes uint64) {
	for _, path := range i.Files {
		var stat unix.Stat_t
		if !slices.Contains(metadataNames, filepath.Base(path)) && unix.Stat(path, &stat) == nil && FileSystem(stat.Dev) == on {
			bytes += uint64(stat.Blocks) * 512
		}
	}
	return bytes
}

// Inspect reads the metadata of the copy in dir. It changes nothing, and reports any error as the state Unknown.
func Inspect(dir string) Info {
	var m metadata
	if err := m.read(dir); err != nil {
		return Info{Role: m.role, State: Unknown, Err: err, Files: m.files}
	}
	info := Info{Role: m.role, Files: m.files}
	switch {
	case m.role == RolePrimary:
		m.describePrimary(&info)
	case m.mark != nil:
		m.describeReplica(&info)
	case m.flushed.Session == "":
		info.State = Inconsistent
	default:
		info.State = Unknown
		info.Err = fmt.Errorf("%s is empty, although the copy was flushed", filepath.Join(dir, replicaMark))
	}
	if info.Hello != nil && !info.Until.IsZero() {
		info.checkImages(dir)
	}
	if info.Role == RoleReplica && info.State == Consistent {
		info.checkVersions(m.markTime)
	}
	return info
}

// checkImages changes the state of a bootable copy if one of its images is missing or too short.
func (i *Info) checkImages(dir string) {
	d := &Disks{dir: dir, disks: i.Hello.Disks}
	for n, disk := range d.disks {
		sizes := map[string]uint64{d.Path(n): fileSize(disk)}
		if i.note.Later != "" {
			sizes[d.Path(n)+stagingSuffix] = layoutOf(disk.Size).fileSize(disk.Size)
		}
		for path, size := range sizes {
			switch stat, err := os.Stat(path); {
			case errors.Is(err, fs.ErrNotExist) && slices.Contains(i.Files, path) && poolOf(path) == "":
				// A move or a merge has intervened.
			case errors.Is(err, fs.ErrNotExist), err == nil && uint64(stat.Size()) < size:
				i.State, i.Err, i.Until = Failed, fmt.Errorf("%s was deleted or truncated", DataOf(path)), time.Time{}
			case err != nil:
				i.State, i.Err, i.Until = Unknown, err, time.Time{}
				return
			}
		}
	}
}

// metadata is the content of all metadata files of a copy.
type metadata struct {
	files     []string
	role      Role
	mark      *note // nil if it is missing or empty
	markTime  time.Time
	keepsMark bool // a promotion would have renamed the mark instead of removing it
	flushed   flushRecord
	failure   error
	hellos    []wire.Hello
}

func (m *metadata) read(dir string) error {
	role := RoleReplica
	if _, err := os.Lstat(filepath.Join(dir, replicaMark)); errors.Is(err, fs.ErrNotExist) {
		role = RolePrimary
	} else if err != nil {
		return err
	}
	if _, err := os.Stat(dir); err != nil { // the mark is also missing if the directory was moved
		return err
	}
	m.role = role
	c, err := readContents(dir)
	if m.files = c.made; err != nil {
		return err
	}
	for _, path := range m.files {
		if err := checkMounted(path); err != nil {
			return err
		}
	}
	m.keepsMark = slices.Contains(c.entries, promotedMark)
	if role == RoleReplica {
		err = m.readMark(filepath.Join(dir, replicaMark))
	} else if err = m.readMark(filepath.Join(dir, promotedMark)); errors.Is(err, fs.ErrNotExist) {
		err = nil // an overlay on the primary, or promoted by an older version
	}
	if err != nil {
		return err
	}
	if slices.Contains(m.files, filepath.Join(dir, failedName)) {
		cause, _ := os.ReadFile(filepath.Join(dir, failedName)) // the existence of the file is what counts
		m.failure = errors.New(cmp.Or(string(bytes.Trim(cause, "\x00\n")), "a write or flush failed"))
	}
	if m.flushed, _, err = flushRecordIn(dir).Load(); err != nil {
		return err
	}
	for _, suffix := range []string{"", stagingSuffix} {
		h, found, err := helloIn(dir, suffix).Load()
		if err != nil {
			return err
		}
		if found {
			m.hellos = append(m.hellos, h)
		}
	}
	return nil
}

func (m *metadata) readMark(path string) error {
	var damaged error
	for range 3 { // a read can overlap with the write of a commit
		stat, err := os.Stat(path)
		if err != nil {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil || len(text) == 0 {
			return err
		}
		// Older versions leave the end of a longer note behind the current one.
		var n note
		damaged = json.NewDecoder(bytes.NewReader(text)).Decode(&n)
		if damaged == nil {
			m.mark, m.markTime = &n, stat.ModTime()
			return nil
		}
	}
	return fmt.Errorf("parse %s: %w", path, damaged)
}

// describe fills in what is known about the session of a note.
func (m *metadata) describe(info *Info, n note) {
	info.note, info.Commit = n, n.Moment
	if m.flushed.Session == n.Session {
		info.FlushedAt, info.flushed = m.flushed.Until, m.flushed
	}
	if i := slices.IndexFunc(m.hellos, func(h wire.Hello) bool { return h.Session == n.Session }); i >= 0 {
		info.Hello = &m.hellos[i]
	}
}

func (m *metadata) describeReplica(info *Info) {
	n, written := *m.mark, m.markTime
	if n.Base != nil && !n.fits() && m.flushed.Session != n.Session { // the staged resync was lost in a power cut
		n, written = *n.Base, time.Time{}
	}
	m.describe(info, n)
	overwritten := info.Hello == nil && len(m.hellos) > 0 // this is how older versions record an in-place resync
	switch {
	case m.failure != nil || n.Session == "":
		info.State, info.Err = Failed, cmp.Or(m.failure, errors.New("the replica was marked as unusable"))
	case n.Partial || overwritten:
		info.State, info.Err = Inconsistent, errors.New("a resync has not finished")
	case n.fits():
		info.State, info.Until = Consistent, latest(written, info.FlushedAt)
	case !info.FlushedAt.IsZero():
		info.State, info.Until = Unclean, info.FlushedAt
	default:
		info.State, info.Err = Inconsistent, errors.New("the host rebooted before the copy was flushed")
	}
}

func (m *metadata) describePrimary(info *Info) {
	n := note{Moment: wire.Moment{Session: m.flushed.Session}}
	if m.mark != nil {
		n = *m.mark
	} else if m.keepsMark && m.hellos != nil { // The mark of a replica was deleted, so nothing is known about its images.
		n, m.hellos = note{}, nil
	}
	m.describe(info, n)
	switch {
	case m.failure != nil:
		info.State, info.Err = Failed, m.failure
	case m.mark == nil || n.fits():
		info.State, info.Until = Consistent, latest(m.markTime, info.FlushedAt)
	default: // the host rebooted between the promotion and its flush
		info.State, info.Until = Unclean, info.FlushedAt
	}
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
