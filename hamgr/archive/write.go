package archive

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
)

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
