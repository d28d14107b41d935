package archive

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
)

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
	if err := safepath.Chmod(p.Dir, 0o711); err != nil {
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
		} else {
			f, err := describeFile(p.path(d.sumsName()), true)
			if err != nil {
				return err
			}
			p.Sums = append(p.Sums, f)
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
		if err := replaceFile(p.path(name), data); err != nil {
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
	return replaceFile(p.path(manifestFile), text)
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
