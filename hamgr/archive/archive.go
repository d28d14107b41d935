// Package archive stores backups of guests in a directory. Each backup is a subdirectory, which receives its final
// name only when it is complete:
//
//	web1-20261225T213400Z/
//	    backup.json   the manifest: a Backup, including a checksum of every other file
//	    domain.xml    the guest's definition, with the images in this directory as its disks
//	    original.xml  the guest's definition, with its original paths
//	    vda.qcow2     the disk, or only its changes, with the parent backup's image as the backing file
//	    vda.sums      16 bytes for each 64 KiB block: the first half of its SHA-256, or a hole for an empty block
//	    nvram, tpm    the UEFI variables and the TPM state, if the guest has them
//	    damaged       the reason, if a verification found damage
//	    needed-by-*   the path of a backup in another directory that builds on this one
//
// Changed blocks are found by comparing checksums, so an incremental backup needs no state on the hosts and works
// across failovers.
//
// Everything in a backup directory is untrusted input. The package reads images itself instead of passing them to
// QEMU, follows no symbolic link inside a backup, and compares every block with its checksum.
//
// Readers hold a shared lock on each manifest of their chain, and Prune needs an exclusive lock to delete a backup.
// No goroutine outlives the call that has started it. The package knows neither libvirt nor the network.
package archive

import (
	"path/filepath"
	"slices"
	"time"
)

const (
	// format changes only if earlier releases can no longer read new backups. They ignore added fields.
	format = 1

	manifestFile = "backup.json"
	xmlFile      = "domain.xml"
	originalFile = "original.xml"
	nvramFile    = "nvram"
	tpmFile      = "tpm"
	damagedFile  = "damaged"

	// maxWholeSums is the largest disk whose .sums file is listed in Backup.Files.
	maxWholeSums = 64 << 30

	maxDisks    = 1024
	maxDiskSize = 1 << 51 // the largest qcow2 image that QEMU opens
)

// Backup describes one backup. It is stored as the manifest.
type Backup struct {
	Dir string `json:"dir,omitempty"` // absolute and without symbolic links; not stored

	Format      int       `json:"format"`
	Domain      string    `json:"domain"`
	UUID        string    `json:"uuid"`
	Time        time.Time `json:"time"`
	Consistency string    `json:"consistency"` // see client.Snapshot
	Disks       []Disk    `json:"disks"`

	Since    string `json:"since,omitempty"`    // the parent backup, relative to Dir
	External bool   `json:"external,omitempty"` // a backup program read the disks over NBD, so there are no images

	// The remaining fields are empty in backups from releases up to 07082d03.

	Autostart *bool    `json:"autostart,omitempty"` // libvirt's autostart setting
	Missing   []string `json:"missing,omitempty"`   // what the guest uses but the backup does not contain
	Files     []File   `json:"files,omitempty"`
	// Sums lists the .sums files of large disks, whose holes would take long to hash. Releases up to 87524ade ignore
	// the field, and still compare those files with the images.
	Sums []File `json:"sums,omitempty"`
	// Checksum is the SHA-256 of the manifest file, with the digits of this value replaced by zeroes.
	Checksum string `json:"manifest_sha256,omitempty"`

	named string // the absolute path by which the backup was opened; it may contain symbolic links
}

// Disk is one disk of a Backup.
type Disk struct {
	Target   string `json:"target"`
	Size     uint64 `json:"size"`
	Stored   uint64 `json:"stored_bytes"`          // the data in this backup's own image
	Modified int64  `json:"modified_ns,omitempty"` // the modification time of that image when it was completed
}

// File is one file of a Backup.
type File struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
	// SHA256 covers the whole file, except for an image. There it covers the qcow2 metadata, because the data
	// clusters are covered by the disk's .sums file. In Backup.Sums, it covers each 4 KiB page that is not all zeroes,
	// preceded by its number as 8 big-endian bytes.
	SHA256 string `json:"sha256"`
}

func (d Disk) imageName() string { return d.Target + imageSuffix }
func (d Disk) sumsName() string  { return d.Target + ".sums" }

func (b Backup) path(name string) string { return filepath.Join(b.Dir, name) }

// listed returns all files that the manifest describes.
func (b Backup) listed() []File { return slices.Concat(b.Files, b.Sums) }

// Name returns the name of the backup's directory.
func (b Backup) Name() string { return filepath.Base(b.Dir) }

// Stored returns the number of data bytes in the backup itself, without its parents.
func (b Backup) Stored() (bytes uint64) {
	for _, d := range b.Disks {
		bytes += d.Stored
	}
	return bytes
}

// Size returns the total size of the guest's disks in bytes.
func (b Backup) Size() (bytes uint64) {
	for _, d := range b.Disks {
		bytes += d.Size
	}
	return bytes
}

// Legacy reports whether the backup was written before manifests listed files and their checksums.
func (b Backup) Legacy() bool { return b.Checksum == "" }

// has reports whether b contains a disk with the same target and size as d.
func (b Backup) has(d Disk) bool {
	return slices.ContainsFunc(b.Disks, func(o Disk) bool { return o.Target == d.Target && o.Size == d.Size })
}
