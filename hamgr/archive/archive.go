// Package archive keeps backups of guests in a directory. Each is a directory of its own, which gets its name when it is complete:
//
//	web1-20261225T213400Z/
//	    backup.json   the Backup
//	    domain.xml    the guest's definition, with the images beside it as its disks
//	    original.xml  the same, with the files that the guest had
//	    vda.qcow2     the disk, or what has changed of it; then the image of an earlier backup is its backing file
//	    vda.sums      16 bytes for each block of 64 KiB: the first half of its SHA-256, or zeroes for an empty one
//	    nvram, tpm    UEFI variables and TPM state, if the guest has them
//
// Checksums say what has changed, so an incremental backup needs nothing of the hosts, and does not care on which one the guest has
// run since. The package has no goroutines, and knows neither libvirt nor the network.
package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/durable"
)

const (
	format       = 1
	manifestFile = "backup.json"
	xmlFile      = "domain.xml"
	originalFile = "original.xml"
	nvramFile    = "nvram"
	tpmFile      = "tpm"

	// maxDepth bounds a chain of incremental backups. libvirt opens 200 images above each other.
	maxDepth = 100
)

// Backup describes one.
type Backup struct {
	Dir string `json:"dir,omitempty"` // where it is; not stored

	Format      int       `json:"format"`
	Domain      string    `json:"domain"`
	UUID        string    `json:"uuid"`
	Time        time.Time `json:"time"`
	Consistency string    `json:"consistency"` // client.Snapshot's
	Disks       []Disk    `json:"disks"`

	Since    string `json:"since,omitempty"`    // the earlier backup that it needs, from its own directory
	External bool   `json:"external,omitempty"` // a backup program has read the disks over NBD, so there are no images
}

// Disk is one of a Backup.
type Disk struct {
	Target   string `json:"target"`
	Size     uint64 `json:"size"`
	Stored   uint64 `json:"stored_bytes"`          // of data in its own image
	Modified int64  `json:"modified_ns,omitempty"` // of that file, when it was complete
}

func (b Backup) image(d Disk) string { return filepath.Join(b.Dir, d.Target+".qcow2") }
func (b Backup) sums(d Disk) string  { return filepath.Join(b.Dir, d.Target+".sums") }

// Stored is how much data the backup has itself, in bytes.
func (b Backup) Stored() (bytes uint64) {
	for _, d := range b.Disks {
		bytes += d.Stored
	}
	return bytes
}

// Open reads the backup in a directory. Errors: fs.ErrNotExist, if there is none.
func Open(dir string) (b Backup, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return b, err
	}
	if err := durable.ReadJSON(filepath.Join(dir, manifestFile), &b); err != nil {
		return b, fmt.Errorf("%s is no backup of hamgr: %w", dir, err)
	}
	b.Dir = dir
	if b.Format != format {
		return b, fmt.Errorf("%s has format %d, and this hamgr reads format %d", dir, b.Format, format)
	}
	if slices.ContainsFunc(b.Disks, func(d Disk) bool { return !isName(d.Target) }) {
		return b, fmt.Errorf("%s names a disk outside of it", filepath.Join(dir, manifestFile))
	}
	return b, nil
}

func isName(name string) bool { return filepath.IsLocal(name) && name == filepath.Base(name) }

// ErrNone says that a directory has no backup of a guest.
var ErrNone = errors.New("no backup")

// Last returns the newest backup of a guest in a directory, of those with images or of the external ones. Errors: ErrNone.
func Last(dir, domain string, external bool) (Backup, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Backup{}, err
	}
	var all []Backup
	for _, e := range entries {
		if b, err := Open(filepath.Join(dir, e.Name())); err == nil && !isPartial(e.Name()) && b.Domain == domain && b.External == external {
			all = append(all, b)
		}
	}
	if len(all) == 0 {
		return Backup{}, fmt.Errorf("%w of %s in %s", ErrNone, domain, dir)
	}
	return slices.MaxFunc(all, func(a, b Backup) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Dir, b.Dir)) }), nil
}

// CanExtend says why no incremental backup can be put over b. Its images, and those below, must be as they were written.
func (b Backup) CanExtend() (err error) {
	for depth := 1; ; depth++ {
		switch {
		case b.External:
			return fmt.Errorf("%s was read over NBD, and has no images", b.Dir)
		case depth >= maxDepth:
			return fmt.Errorf("its chain has %d backups", depth)
		}
		for _, d := range b.Disks {
			if st, err := os.Stat(b.image(d)); err != nil {
				return err
			} else if st.ModTime().UnixNano() != d.Modified {
				return fmt.Errorf("%s was changed after the backup", b.image(d))
			}
		}
		if b.Since == "" {
			return nil
		}
		if b, err = Open(filepath.Join(b.Dir, b.Since)); err != nil {
			return err
		}
	}
}

// same returns the disk of b that another one can be compared with.
func (b *Backup) same(d Disk) (old Disk, ok bool) {
	if b == nil {
		return old, false
	}
	i := slices.IndexFunc(b.Disks, func(o Disk) bool { return o.Target == d.Target && o.Size == d.Size })
	if i < 0 {
		return old, false
	}
	return b.Disks[i], true
}
