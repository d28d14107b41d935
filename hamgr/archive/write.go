package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/nbd"
)

// Source is a snapshot of a guest and the means to read it.
type Source struct {
	apiv1.Snapshot
	Read func(apiv1.SnapshotRead) ([]byte, error) // must be safe for concurrent use
}

// Options control how a backup is written.
type Options struct {
	Since    *Chain   // the parent; nil for a full backup
	Missing  []string // see Backup.Missing
	Define   Definer
	Progress Progress
}

// Definer returns a definition that uses the given files, as definition.WithImages does.
type Definer func(xml string, files map[string]string) (string, error)

// Write adds a backup to dir. It opens the result the way a restore would before it reports success. A failed call
// leaves nothing behind, and the data of earlier backups is never modified.
func Write(ctx context.Context, dir string, from Source, o Options) (Backup, error) {
	return write(ctx, dir, from, o, func(p *partial) error {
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
}

// write creates a hidden directory, lets fill write the disks into it, and publishes it as a backup.
func write(ctx context.Context, dir string, from Source, o Options, fill func(*partial) error) (Backup, error) {
	p := &partial{from: from, parent: o.Since, define: o.Define, Backup: Backup{
		Format: format, Domain: from.Domain, UUID: from.UUID, Time: from.Time, Consistency: from.Consistency,
		Autostart: from.Autostart, Missing: o.Missing,
	}}
	for _, d := range from.Disks {
		p.Disks = append(p.Disks, Disk{Target: d.Target, Size: d.Size})
	}
	if err := p.validate(); err != nil {
		return Backup{}, err
	}
	p.progress = &progress{report: o.Progress, total: p.Size()}
	return asuser.Get(asuser.ForDirectory(dir), func() (Backup, error) { return p.writeIn(ctx, dir, fill) })
}

func (p *partial) writeIn(ctx context.Context, dir string, fill func(*partial) error) (Backup, error) {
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
	defer os.RemoveAll(p.Dir) // on success it has been renamed
	if err := fill(p); err != nil {
		return Backup{}, err
	}
	return p.publish(ctx)
}

// Prepare creates the directory for backups if necessary, cleans up after interrupted runs and checks that there is
// free space. It returns the directory's path without symbolic links.
func Prepare(dir string) (string, error) {
	return asuser.Get(asuser.ForDirectory(dir), func() (string, error) { return prepare(dir) })
}

func prepare(dir string) (string, error) {
	if err := os.MkdirAll(dir, 0o711); err != nil { // QEMU runs as its own user and must be able to pass
		return "", err
	}
	dir, err := resolve(dir)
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

// publish completes the backup, checks it and gives it its final name.
func (p *partial) publish(ctx context.Context) (Backup, error) {
	base := filepath.Join(filepath.Dir(p.Dir), baseName(p.Domain, p.Time))
	final := base
	for n := 2; exists(final); n++ {
		final = fmt.Sprint(base, ".", n)
	}
	if err := p.writeSmallFiles(final); err != nil {
		return Backup{}, err
	}
	b, err := p.selfCheck(ctx)
	if err != nil {
		return Backup{}, fmt.Errorf("check the new backup: %w", err)
	}
	b.Dir, b.named = final, final
	if err := b.notifyParent(); err != nil {
		return Backup{}, err
	}
	if err := os.Chmod(p.Dir, 0o711); err != nil {
		return Backup{}, err
	}
	if err := os.Rename(p.Dir, final); err != nil {
		return Backup{}, err
	}
	return b, durable.SyncDir(filepath.Dir(final))
}

// writeSmallFiles writes the definitions, the firmware state and finally the manifest.
func (p *partial) writeSmallFiles(final string) error {
	small := map[string][]byte{originalFile: []byte(p.from.XML)}
	if f := p.from.Firmware; f != nil {
		small[nvramFile], small[tpmFile] = f.Variables, f.TPM
	}
	maps.DeleteFunc(small, func(_ string, data []byte) bool { return data == nil })

	var names []string
	files := map[string]string{}
	for _, d := range p.Disks {
		if d.Size <= maxWholeSums {
			names = append(names, d.sumsName())
		} else if f, err := describeFile(p.path(d.sumsName()), true); err == nil {
			p.Sums = append(p.Sums, f)
		} else {
			return err
		}
		if !p.External {
			names = append(names, d.imageName())
			files[d.Target] = filepath.Join(final, d.imageName())
		}
	}
	if small[nvramFile] != nil && !p.External {
		files[nvramFile] = filepath.Join(final, nvramFile)
	}
	xml, err := p.define(p.from.XML, files)
	if err != nil {
		return err
	}
	small[xmlFile] = []byte(xml)
	for name, data := range small {
		if err := durable.Replace(p.path(name), data); err != nil {
			return err
		}
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		f, err := describeFile(p.path(name), false)
		if err != nil {
			return err
		}
		p.Files = append(p.Files, f)
	}
	text, err := p.manifest()
	if err != nil {
		return err
	}
	return durable.Replace(p.path(manifestFile), text)
}

// selfCheck opens the new backup as a restore does. It checks all metadata in the chain and a sample of the data.
func (p *partial) selfCheck(ctx context.Context) (Backup, error) {
	const sampleEvery = 1024 // blocks
	b, err := Open(p.Dir)
	if err != nil {
		return b, err
	}
	if _, _, err := b.Guest(true); err != nil {
		return b, err
	}
	c, err := b.OpenChain(ctx)
	if err != nil {
		return b, err
	}
	defer c.Close()
	sample := func(block uint64, inherited bool) bool { return !inherited && block%sampleEvery == 0 }
	return b, c.check(ctx, scan{read: sample, trustParent: true}, nil)
}

const (
	// partialPrefix starts the name of a directory that is not a backup yet.
	partialPrefix = ".hamgr-partial-"
	// prunedPrefix starts the name of a directory that is being deleted. Earlier releases skip it like any partial one.
	prunedPrefix = partialPrefix + "pruned-"

	// abandonedAfter is how long an unlocked partial directory must be unchanged before it is deleted. A lock on a
	// directory is not visible to other hosts that share the file system.
	abandonedAfter = time.Hour
)

func isPartial(name string) bool { return strings.HasPrefix(name, partialPrefix) }

// makePartial creates and locks a hidden directory in dir.
func makePartial(dir string) (*os.File, error) {
	path, err := os.MkdirTemp(dir, partialPrefix)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	_ = unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) // without locks, abandonedAfter protects it
	return f, nil
}

// removeAbandoned deletes what killed processes have left in dir. The next call repeats whatever fails.
func removeAbandoned(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch {
		case !e.IsDir():
		case strings.HasPrefix(e.Name(), prunedPrefix):
			_ = os.RemoveAll(path)
		case isPartial(e.Name()) && time.Since(lastChange(path)) >= abandonedAfter:
			removeUnlocked(path, os.O_RDONLY)
		}
	}
}

// removeUnlocked deletes a file or directory unless another process holds a lock on it.
func removeUnlocked(path string, flag int) {
	f, err := os.OpenFile(path, flag|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return
	}
	defer f.Close()
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		_ = os.RemoveAll(path)
	}
}

// lastChange returns the newest modification time of a directory and its entries.
func lastChange(dir string) (last time.Time) {
	entries, _ := os.ReadDir(dir)
	paths := []string{dir}
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	for _, path := range paths {
		if st, err := os.Lstat(path); err == nil && st.ModTime().After(last) {
			last = st.ModTime()
		}
	}
	return last
}

// SinceBitmap is the name of the dirty bitmap that marks the blocks which differ from the parent backup.
const SinceBitmap = "since"

// Export calls serve to offer the disks to a backup program. If that succeeds, dir receives a backup without images:
// the definition, and the checksums for the next incremental backup. A failed read fails the export, even if the
// program ignores it.
func Export(ctx context.Context, dir string, from Source, o Options, serve func([]nbd.Export) error) (Backup, error) {
	return write(ctx, dir, from, o, func(p *partial) error {
		p.External = true
		var exports []nbd.Export
		reading, fail := context.WithCancelCause(context.Background())
		defer fail(nil)
		for i, d := range p.Disks {
			if err := p.copySums(i); err != nil {
				return err
			}
			now, err := p.openSums(d)
			if err != nil {
				return err
			}
			defer now.close()
			before, err := p.parentSums(d)
			if err != nil {
				return err
			}
			defer before.close()
			exports = append(exports, nbd.Export{
				Name: d.Target, Size: d.Size, Block: blockSize,
				Data: &remote{from, i, fail}, Contexts: contexts(before, now),
				NextData: func(from uint64) uint64 { return min(before.nextData(from), now.nextData(from)) },
			})
		}
		err := asuser.Self.Do(func() error { return serve(exports) })
		return cmp.Or(context.Cause(reading), err)
	})
}

// copySums stores the checksums of a disk without its data.
func (p *partial) copySums(i int) error {
	return p.writeSums(p.Disks[i], func(store storeSums) error {
		return p.from.eachUsed(i, nil, func(first uint64, n int) error {
			list, err := readSums(p.from, i, first, n)
			if err != nil {
				return err
			}
			return store(first, list)
		})
	})
}

// contexts describes a disk by its checksums. Without a parent, every block counts as changed.
func contexts(before, now *sums) map[string]func(uint64) (uint32, error) {
	return map[string]func(uint64) (uint32, error){
		nbd.Allocation: func(block uint64) (uint32, error) {
			list, err := now.read(block, 1)
			if err != nil || list[0] != (sum{}) {
				return 0, err
			}
			return nbd.Hole, nil
		},
		nbd.Bitmap + SinceBitmap: func(block uint64) (uint32, error) {
			list, err := now.read(block, 1)
			if err != nil || before == nil {
				return nbd.Dirty, err
			}
			if old, err := before.read(block, 1); err != nil || old[0] != list[0] {
				return nbd.Dirty, err
			}
			return 0, nil
		},
	}
}

// remote is a disk of a snapshot. It is safe for concurrent use.
type remote struct {
	from  Source
	index int
	fail  context.CancelCauseFunc // records the first error
}

// ReadAt reads a range that lies within the disk.
func (r *remote) ReadAt(b []byte, at int64) (n int, err error) {
	var blocks []uint64
	for block := uint64(at) / blockSize; block*blockSize < uint64(at)+uint64(len(b)); block++ {
		blocks = append(blocks, block)
	}
	skip := int(at % blockSize)
	for chunk := range slices.Chunk(blocks, apiv1.MaxBlocks) {
		var data []byte
		if data, err = r.from.Read(apiv1.SnapshotRead{Disk: r.index, Blocks: chunk}); err != nil {
			break
		}
		n, skip = n+copy(b[n:], data[min(skip, len(data)):]), 0
	}
	if err == nil && n < len(b) {
		err = fmt.Errorf("disk %s: %w", r.from.Disks[r.index].Target, io.ErrUnexpectedEOF)
	}
	if err != nil {
		r.fail(err)
	}
	return n, err
}
