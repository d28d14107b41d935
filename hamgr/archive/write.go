package archive

import (
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/safepath"
)

// Options control how a backup is written.
type Options struct {
	Since      *Chain   // the parent; nil for a full backup
	Missing    []string // see Backup.Missing
	Protection *apiv1.ProtectRequest
	Define     Definer
	Progress   Progress

	// Verified is when a verification last found the replica equal to the guest's disks. It ends an earlier Mismatch.
	Verified time.Time
	// Mismatched is called as soon as the bitmap turns out to be wrong. It may be nil.
	Mismatched func(Mismatch)
}

// Definer returns a definition that uses the given files, as definition.WithImages does.
type Definer func(xml string, files map[string]string) (string, error)

// Write adds a backup to dir. It opens the result the way a restore would before it reports success. A failed call
// leaves nothing behind, and the data of earlier backups is never modified.
func Write(ctx context.Context, dir string, from Source, o Options) (Backup, error) {
	return write(ctx, dir, from, o, false, func(p *partial) error {
		for i := range p.Disks {
			if err := p.copyDisk(ctx, i); err != nil {
				return err
			}
		}
		return nil
	})
}

// partial is a backup that is being written. Its Dir is a hidden directory next to the final one.
type partial struct {
	Backup
	from     Source
	parent   *Chain
	define   Definer
	progress *progress

	bitmap    string        // that of the parent, or empty if all checksums are compared
	spotRound uint64        // see spotRounds
	read      atomic.Uint64 // see Backup.Read
}

// write creates a hidden directory, lets fill write the disks into it, and publishes it as a backup. If the bitmap is
// wrong, it starts again without it, because the disks that are already written have relied on it too.
func write(
	ctx context.Context, dir string, from Source, o Options, external bool, fill func(*partial) error,
) (Backup, error) {
	b := Backup{
		Format: format, Domain: from.Domain, UUID: from.UUID, Time: from.Time, Consistency: from.Consistency,
		Autostart: from.Autostart, Missing: o.Missing, Protection: o.Protection, External: external, Bitmap: from.Bitmap,
	}
	written, err := writeOnce(ctx, dir, b, from, o, fill)
	if !errors.Is(err, errWrongBitmap) {
		return written, err
	}
	b.Mismatch = Mismatch{Time: time.Now(), Cause: err.Error()}
	if o.Mismatched != nil {
		o.Mismatched(b.Mismatch)
	}
	return writeOnce(ctx, dir, b, from, o, fill)
}

// writeOnce is one attempt of write. b is the manifest without its disks.
func writeOnce(
	ctx context.Context, dir string, b Backup, from Source, o Options, fill func(*partial) error,
) (Backup, error) {
	p := &partial{Backup: b, from: from, parent: o.Since, define: o.Define}
	for _, d := range from.Disks {
		p.Disks = append(p.Disks, Disk{Target: d.Target, Size: d.Size})
	}
	if err := p.validate(); err != nil {
		return Backup{}, err
	}
	p.progress = &progress{report: o.Progress, total: p.Size()}
	return asuser.Get(asuser.ForDirectory(dir), func() (Backup, error) { return p.writeIn(ctx, dir, o.Verified, fill) })
}

func (p *partial) writeIn(ctx context.Context, dir string, verified time.Time, fill func(*partial) error) (Backup, error) {
	dir, err := prepare(dir)
	if err != nil {
		return Backup{}, err
	}
	lock, err := makePartial(dir)
	if err != nil {
		return Backup{}, err
	}
	defer lock.Close()
	p.Dir = lock.Name()
	defer func() { _ = removeAll(p.Dir) }() // on success it has been renamed
	p.follow(verified)
	if err := fill(p); err != nil {
		return Backup{}, err
	}
	p.Read = p.read.Load()
	return p.publish(ctx)
}

// Prepare creates the directory for backups if necessary, cleans up after interrupted runs and checks that there is
// free space. It returns the directory's path without symbolic links.
func Prepare(dir string) (string, error) {
	return asuser.Get(asuser.ForDirectory(dir), func() (string, error) { return prepare(dir) })
}

func prepare(dir string) (string, error) {
	if err := safepath.MkdirAll(dir, 0o711); err != nil { // QEMU runs as its own user and must be able to pass
		return "", err
	}
	dir, err := realPath(dir)
	if err != nil {
		return "", err
	}
	removeAbandoned(dir)
	return dir, CheckSpace(dir, 0)
}

// parentSums opens the parent's checksums of a disk. It returns nil if the disk is new or was resized.
func (p *partial) parentSums(d Disk) (*sums, error) {
	if p.parent == nil || !p.parent.has(d) {
		return nil, nil
	}
	var err error
	if p.Since, err = filepath.Rel(p.Dir, p.parent.Dir); err != nil {
		return nil, err
	}
	return p.parent.openSums(d)
}
