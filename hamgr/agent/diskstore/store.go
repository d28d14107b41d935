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
// The package starts no goroutines.
package diskstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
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
}

// Guest identifies a guest. Its name alone does not, because a later guest can have the same one.
type Guest struct{ Name, UUID string }

// GuestDir returns the directory with all copies of a guest.
func (s Store) GuestDir(g Guest) string {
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

// GuestOf is the inverse of GuestDir. It looks up a shortened name in the cluster's state.
func GuestOf(dir string, state core.State) (g Guest, ok bool) {
	base := filepath.Base(dir)
	dot := strings.LastIndexByte(base, '.')
	if dot < 0 {
		return g, false
	}
	g = Guest{Name: base[:dot], UUID: base[dot+1:]}
	if len(g.Name) <= maxName-utf8.UTFMax {
		return g, true
	}
	for name, p := range state.Protections {
		if p.UUID == g.UUID {
			return Guest{name, g.UUID}, true
		}
	}
	for name, e := range state.Ended {
		if e.UUID == g.UUID {
			return Guest{name, g.UUID}, true
		}
	}
	return g, true
}

// Guests returns the guests that have a directory in the store.
func (s Store) Guests(state core.State) ([]Guest, error) {
	entries, err := readDir(s.Dir)
	var guests []Guest
	for _, entry := range entries {
		if g, ok := GuestOf(entry.Name(), state); ok && !entry.Type().IsRegular() {
			guests = append(guests, g)
		}
	}
	return guests, err
}

// readDir returns no entries for a directory that does not exist.
func readDir(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the copies of disks: %w", err)
	}
	return entries, nil
}
