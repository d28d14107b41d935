// Package diskstore manages disk_dir, where a host keeps its copies of guests' disks. It lists the copies, finds the
// one to reuse or boot, and deletes them. Package storage knows what is inside one copy, and package protocol has the
// rules.
//
// Each guest has a directory, with a subdirectory for each generation in which this host received a copy:
//
//	web1.<uuid>/7/vda.raw        a disk, or a link to its file in a storage pool
//	web1.<uuid>/7/vdb.qcow2      an overlay of a disk on shared storage
//	web1.<uuid>/7/replica        metadata, like flushed and hello; see storage.Inspect
//	web1.<uuid>/7/made-by-hamgr  the files that hamgr may delete, the detached disks, and the cluster's ID
//
// A guest that is renamed keeps its directory. The package starts no goroutines.
package diskstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/hamgr/hamgr/hamgr/core"
)

// maxName is how much of a guest's name fits into a file name before ".<uuid>". A guest's name can have 247 bytes.
const maxName = 255 - 37

// Store is the disk_dir of one host.
type Store struct {
	Host string
	Dir  string
	// RunDir is on a tmpfs, and holds the failures and promotions that the file system of Dir has not stored.
	RunDir string
	// Cluster is the ID of this host's cluster, which each copy records.
	Cluster string
	// Names lets a guest keep its directory when it is renamed. It may be nil.
	Names *DirNames
}

// DirNames remembers the names of guests' directories, so that GuestDir never waits for the disk. Store.Guests keeps it
// current. The zero value is ready for use.
type DirNames struct{ byUUID sync.Map }

func (d *DirNames) of(uuid string) string {
	if d != nil {
		if name, found := d.byUUID.Load(uuid); found {
			return name.(string)
		}
	}
	return ""
}

// update takes the names of all directories, by UUID. Earlier releases have left several for a renamed guest, which
// each keep their own name. The name of a protected guest's directory is never forgotten, because a session may be
// about to create it again.
func (d *DirNames) update(dirs map[string][]string, state core.State) {
	if d == nil {
		return
	}
	for uuid, names := range dirs {
		if len(names) == 1 {
			d.byUUID.LoadOrStore(uuid, names[0])
		}
	}
	if len(state.Nodes) == 0 { // It does not show who is protected.
		return
	}
	for _, name := range d.byUUID.Range {
		g, _ := parseDir(name.(string))
		if !slices.Contains(dirs[g.UUID], name.(string)) && state.Protections[state.PresentName(g.Name, g.UUID)].UUID != g.UUID {
			d.byUUID.Delete(g.UUID)
		}
	}
}

// Guest identifies a guest. Its name alone does not, because a later guest can have the same one.
type Guest struct{ Name, UUID string }

// GuestDir returns the directory with all copies of a guest.
func (s Store) GuestDir(g Guest) string {
	if dir := s.Names.of(g.UUID); dir != "" {
		return filepath.Join(s.Dir, dir)
	}
	name := g.Name
	if len(name) > maxName {
		name = strings.ToValidUTF8(name[:maxName], "") // the path also appears in XML
	}
	return filepath.Join(s.Dir, name+"."+g.UUID)
}

// CopyDir returns the directory of the copy that a guest's replica has in a generation.
func (s Store) CopyDir(g Guest, generation uint64) string {
	return filepath.Join(s.GuestDir(g), strconv.FormatUint(generation, 10))
}

// GuestOf is the inverse of GuestDir. It looks up a former or a shortened name in the cluster's state.
func (s Store) GuestOf(dir string, state core.State) (g Guest, ok bool) {
	base := filepath.Base(dir)
	if g, ok = parseDir(base); ok && (len(g.Name) > maxName-utf8.UTFMax || s.Names.of(g.UUID) == base) {
		g.Name = state.PresentName(g.Name, g.UUID)
	}
	return g, ok
}

func parseDir(base string) (g Guest, ok bool) {
	dot := strings.LastIndexByte(base, '.')
	if dot < 0 {
		return g, false
	}
	return Guest{Name: base[:dot], UUID: base[dot+1:]}, true
}

// Guests returns the guests that have a directory in the store.
func (s Store) Guests(state core.State) ([]Guest, error) {
	entries, err := readDir(s.Dir)
	if err != nil {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Type().IsRegular() })
	dirs := map[string][]string{}
	for _, entry := range entries {
		if g, ok := parseDir(entry.Name()); ok {
			dirs[g.UUID] = append(dirs[g.UUID], entry.Name())
		}
	}
	s.Names.update(dirs, state)

	var guests []Guest
	for _, entry := range entries {
		if g, ok := s.GuestOf(entry.Name(), state); ok {
			guests = append(guests, g)
		}
	}
	return guests, nil
}

// readDir returns no entries for a directory that does not exist.
func readDir(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the copies of disks: %w", err)
	}
	return entries, nil
}
