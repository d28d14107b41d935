package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
)

func helloIn(dir, suffix string) durable.Record[wire.Hello] {
	return durable.Record[wire.Hello](filepath.Join(dir, helloName+suffix))
}

// WriteHello stores the description of the guest, so that another process can boot it from this copy. While a resync is
// staged, the description of the old copy stays as well.
func (d *Disks) WriteHello(h wire.Hello) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.baseUnchanged() {
		err = helloIn(d.dir, stagingSuffix).Store(h)
	} else {
		d.mu.Unlock() // A failover must not wait for these flushes.
		err = replaceHello(d.dir, h)
		d.mu.Lock()
	}
	d.described, d.hello = d.described || err == nil, h
	return err
}

// replaceHello makes h the only description in dir.
func replaceHello(dir string, h wire.Hello) error {
	if err := helloIn(dir, "").Store(h); err != nil {
		return err
	}
	return helloIn(dir, stagingSuffix).Remove()
}

// RemoveHello removes the description of a guest that libvirt now has a definition of.
func (d *Disks) RemoveHello() error {
	return errors.Join(helloIn(d.dir, stagingSuffix).Remove(), helloIn(d.dir, "").Remove())
}

// lacksStagedHello reports whether the description of a resync was written, but is not staged any more.
func (d *Disks) lacksStagedHello() bool {
	_, err := os.Stat(string(helloIn(d.dir, stagingSuffix)))
	return d.described && errors.Is(err, fs.ErrNotExist)
}

// restoreStagedHello writes a deleted description again before the first commit of a staged resync. That commit
// replaces the old copy in the mark, so a crash would otherwise leave neither copy bootable.
func (d *Disks) restoreStagedHello() error {
	if d.staging == nil || d.staging.phase != collecting || !d.lacksStagedHello() {
		return nil
	}
	return helloIn(d.dir, stagingSuffix).Store(d.hello)
}

// adoptHello replaces the description of the old copy by that of the resync, even if somebody has deleted the latter.
func (d *Disks) adoptHello() error {
	if d.lacksStagedHello() {
		return helloIn(d.dir, "").Store(d.hello)
	}
	return renameIfExists(d.dir, helloName+stagingSuffix, helloName)
}
