package archive

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
)

// Source is a snapshot of a guest, and the way to read it.
type Source struct {
	client.Snapshot
	Read func(client.SnapshotRead) ([]byte, error)
}

// Options say how a backup is made.
type Options struct {
	Since    *Backup // nil: a full one
	Define   Definer
	Progress func(done, total uint64) // bytes of the disks
}

// Definer returns a definition with other files, as domain.WithImages does.
type Definer func(xml string, files map[string]string) (string, error)

// Write adds a backup to a directory. After an error nothing of it stays, and earlier ones are never touched.
func Write(dir string, from Source, o Options) (Backup, error) {
	return write(dir, from, o, func(p *partial) error {
		for i := range p.Disks {
			if err := p.copyDisk(i); err != nil {
				return err
			}
		}
		return nil
	})
}

// partial is a backup that is being written. Its Dir is a hidden one.
type partial struct {
	Backup
	Options
	from  Source
	final string // its directory afterwards
	done  uint64 // bytes of the disks
}

func write(dir string, from Source, o Options, fill func(*partial) error) (Backup, error) {
	p := &partial{Options: o, from: from, Backup: Backup{Format: format, Domain: from.Domain, UUID: from.UUID, Time: from.Time, Consistency: from.Consistency}}
	for _, d := range from.Disks {
		if !isName(d.Target) {
			return Backup{}, fmt.Errorf("%q is no name of a disk", d.Target)
		}
		p.Disks = append(p.Disks, Disk{Target: d.Target, Size: d.Size})
	}
	lock, err := p.begin(dir)
	if err != nil {
		return Backup{}, err
	}
	defer lock.Close()
	defer os.RemoveAll(p.Dir) // which is gone if all went well
	if err := fill(p); err != nil {
		return Backup{}, err
	}
	return p.complete()
}

const (
	partialPrefix = ".hamgr-partial-"
	// nameMost leaves room for the time in the name of a directory.
	nameMost = 200
)

func isPartial(name string) bool { return strings.HasPrefix(name, partialPrefix) }

// begin makes the hidden directory, and locks it. Those that nobody has locked are of processes that were killed.
func (p *partial) begin(dir string) (lock *os.File, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { // QEMU has a user of its own, and has to pass
		return nil, err
	}
	parent, err := locked(dir, unix.LOCK_EX|unix.LOCK_NB)
	if err == nil { // else another backup begins in this moment, or the file system has no locks
		defer parent.Close()
		removeAbandoned(dir)
	}
	if p.Dir, err = os.MkdirTemp(dir, partialPrefix); err != nil {
		return nil, err
	}
	name := strings.ToValidUTF8(p.Domain[:min(len(p.Domain), nameMost)], "")
	base := filepath.Join(dir, strings.ReplaceAll(name, "/", "_")+"-"+p.Time.UTC().Format("20060102T150405Z"))
	p.final = base
	for n := 2; exists(p.final); n++ {
		p.final = fmt.Sprint(base, ".", n)
	}
	if lock, err = locked(p.Dir, unix.LOCK_SH|unix.LOCK_NB); err != nil {
		return os.Open(p.Dir)
	}
	return lock, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func locked(dir string, how int) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), how); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// removeAbandoned leaves what has changed lately: a lock on a directory does not reach other hosts that share it.
func removeAbandoned(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if !isPartial(e.Name()) || time.Since(lastChange(path)) < abandonedAfter {
			continue
		}
		if lock, err := locked(path, unix.LOCK_EX|unix.LOCK_NB); err == nil {
			_ = os.RemoveAll(path) // the next backup tries again
			lock.Close()
		}
	}
}

const abandonedAfter = time.Hour

func lastChange(dir string) (last time.Time) {
	entries, _ := os.ReadDir(dir)
	for _, e := range append([]string{"."}, names(entries)...) {
		if st, err := os.Stat(filepath.Join(dir, e)); err == nil && st.ModTime().After(last) {
			last = st.ModTime()
		}
	}
	return last
}

func names(entries []os.DirEntry) (list []string) {
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

func (p *partial) advance(bytes uint64) {
	var total uint64
	for _, d := range p.Disks {
		total += d.Size
	}
	p.done += bytes
	p.Progress(p.done, total)
}

// earlier opens the checksums of the same disk in the earlier backup; nil: all of the disk is new.
func (p *partial) earlier(d Disk) (*sums, error) {
	old, ok := p.Options.Since.same(d)
	if !ok {
		return nil, nil
	}
	var err error
	if p.Backup.Since, err = filepath.Rel(p.final, p.Options.Since.Dir); err != nil {
		return nil, err
	}
	return openSums(p.Options.Since.sums(old), d)
}

func (p *partial) copyDisk(i int) error {
	d := &p.Disks[i]
	before, err := p.earlier(*d)
	if err != nil {
		return err
	}
	backing := ""
	if before != nil {
		defer before.Close()
		backing = filepath.Join(p.Backup.Since, filepath.Base(p.image(*d)))
	}
	out, err := createImage(p.image(*d), d.Size, backing)
	if err != nil {
		return err
	}
	defer out.file.Close()
	err = p.eachSums(i, func(first uint64, now []sum) error {
		changed, err := before.changed(first, now)
		for chunk := range slices.Chunk(changed, client.MaxBlocks) {
			if err == nil {
				err = p.copyBlocks(i, chunk, func(block uint64) sum { return now[block-first] }, out)
			}
		}
		return err
	})
	if err == nil {
		d.Modified, err = out.complete()
	}
	return err
}

// copyBlocks fetches the blocks that are not empty, and checks them.
func (p *partial) copyBlocks(disk int, blocks []uint64, sumOf func(uint64) sum, out *image) (err error) {
	d := &p.Disks[disk]
	var data []byte
	if full := slices.DeleteFunc(slices.Clone(blocks), func(b uint64) bool { return sumOf(b) == sum{} }); len(full) > 0 {
		if data, err = p.from.Read(client.SnapshotRead{Disk: disk, Blocks: full}); err != nil {
			return err
		}
	}
	for _, number := range blocks {
		var block []byte
		if want := sumOf(number); want != (sum{}) {
			n := min(uint64(len(data)), d.lengthOf(number))
			if block, data = data[:n], data[n:]; wire.SumOf(block) != want {
				return fmt.Errorf("block %d of disk %s has arrived damaged", number, d.Target)
			}
		}
		if err := out.write(number, block); err != nil {
			return err
		}
		d.Stored += uint64(len(block))
	}
	return nil
}

// eachSums fetches the checksums of a disk piece by piece, and stores them.
func (p *partial) eachSums(disk int, take func(first uint64, list []sum) error) error {
	d := p.Disks[disk]
	f, err := os.OpenFile(p.sums(d), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for first := uint64(0); first < d.blocks(); first += client.MaxSums {
		n := min(client.MaxSums, d.blocks()-first)
		data, err := p.from.Read(client.SnapshotRead{Disk: disk, First: first, Sums: n})
		if err != nil {
			return err
		}
		if uint64(len(data)) != n*sumSize {
			return fmt.Errorf("%d bytes have arrived for %d checksums of disk %s", len(data), n, d.Target)
		}
		if _, err := f.Write(data); err != nil {
			return err
		}
		if err := take(first, parseSums(data)); err != nil {
			return err
		}
		p.advance(min(n*blockSize, d.Size-first*blockSize))
	}
	return f.Sync()
}

// complete writes the small files, and gives the directory its name.
func (p *partial) complete() (Backup, error) {
	b := p.Backup
	b.Dir = p.final
	images, small := map[string]string{}, map[string][]byte{originalFile: []byte(p.from.XML)}
	if f := p.from.Firmware; f != nil {
		small[nvramFile], small[tpmFile] = f.Variables, f.TPM
	}
	for _, d := range b.Disks {
		images[d.Target] = b.image(d)
	}
	if small[nvramFile] != nil {
		images[nvramFile] = filepath.Join(b.Dir, nvramFile)
	}
	if b.External {
		images = nil
	}
	xml, err := p.Define(p.from.XML, images)
	if err != nil {
		return b, err
	}
	stored := b
	stored.Dir = ""
	manifest, err := json.MarshalIndent(stored, "", "  ")
	small[xmlFile], small[manifestFile] = []byte(xml), manifest
	for name, data := range small {
		if err == nil && data != nil {
			err = durable.Replace(filepath.Join(p.Dir, name), data)
		}
	}
	if err == nil {
		err = errors.Join(os.Chmod(p.Dir, 0o711), os.Rename(p.Dir, b.Dir))
	}
	if err == nil {
		err = durable.SyncDir(filepath.Dir(b.Dir))
	}
	return b, err
}
