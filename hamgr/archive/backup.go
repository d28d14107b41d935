package archive

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

const (
	// format changes only if its readers would misread new backups. They ignore added fields.
	format = 1

	manifestFile = "backup.json"
	xmlFile      = "domain.xml"
	originalFile = "original.xml"
	nvramFile    = "nvram"
	tpmFile      = "tpm"
	damagedFile  = "damaged"
	imageSuffix  = ".qcow2"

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
	// Protection has the guest's options. It is nil in backups from releases up to 9ab97db3.
	Protection *apiv1.ProtectRequest `json:"protection,omitempty"`
	// Sums lists the .sums files of large disks, whose holes would take long to hash. Releases up to 87524ade ignore
	// the field, and still compare those files with the images.
	Sums []File `json:"sums,omitempty"`

	// The next fields are empty in backups from releases up to c35df1a0; see bitmap.go.

	Bitmap string `json:"bitmap,omitempty"` // the backup host's record of the writes since this backup
	Round  uint64 `json:"round,omitempty"`  // the part of the disks that the next backup with a bitmap compares
	// Read is how much data the backup host has read to find the changes, or to copy a disk in full.
	Read uint64 `json:"read_bytes,omitempty"`
	// ReadAll is the reason why an incremental backup has compared all used blocks.
	ReadAll  string   `json:"read_all,omitempty"`
	Mismatch Mismatch `json:"mismatch,omitzero"`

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

func (d Disk) sumsName() string { return d.Target + ".sums" }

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

// requiredFiles returns the names of the files that the backup must contain, apart from the manifest.
func (b Backup) requiredFiles() (names []string) {
	for _, f := range b.listed() {
		names = append(names, f.Name)
	}
	if !b.Legacy() {
		return names
	}
	for _, d := range b.Disks {
		names = append(names, d.sumsName())
		if !b.External {
			names = append(names, d.imageName())
		}
	}
	return append(names, originalFile)
}

func (b Backup) file(name string) (File, bool) {
	files := b.listed()
	i := slices.IndexFunc(files, func(f File) bool { return f.Name == name })
	if i < 0 {
		return File{}, false
	}
	return files[i], true
}

func (d Disk) blocks() uint64 { return (d.Size + blockSize - 1) / blockSize }

func (d Disk) lengthOf(block uint64) uint64 { return d.bytesIn(block, 1) }

// bytesIn returns the length of n blocks that start at first.
func (d Disk) bytesIn(first uint64, n int) uint64 {
	return min(uint64(n)*blockSize, d.Size-first*blockSize)
}
