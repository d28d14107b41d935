package main

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/hamgr/hamgr/test/testbed"
	"github.com/hamgr/hamgr/test/volume"
)

// switchToReplicas moves every guest to its backup host. A replica that has silently lost writes is noticed only when
// the guest runs from it.
func (w *world) switchToReplicas(ctx context.Context, v *verdict) error {
	for i, g := range w.guests {
		if g.records == nil {
			continue
		}
		v.Guests[i].stopWatching()
		if err := w.switchToReplica(ctx, g); err != nil {
			v.Guests[i].Unserved = err.Error()
		}
	}
	return ctx.Err()
}

// switchToReplica retries, because a busy machine can cost the guest its replica at any moment.
func (w *world) switchToReplica(ctx context.Context, g *guest) error {
	ctx, cancel := context.WithTimeout(ctx, w.bound)
	defer cancel()
	before, err := g.now()
	if err != nil {
		return err
	}
	for {
		text, _ := w.Hamgr(ctx, w.awake(), "move", g.Name, "--yes") // the trace shows whether the guest has moved
		if now, err := g.now(); err == nil && now.Primary != before.Primary {
			return nil
		}
		if sleep(ctx, settle) != nil {
			return fmt.Errorf("it does not move to its replica: %s", text)
		}
	}
}

// evictDisks drops the guests' disks and their copies from the page cache, which hides writes that a device has lost.
// That includes the guests' own images, because a merge writes to them.
func (w *world) evictDisks() {
	for _, host := range w.hosts() {
		for _, dir := range []string{w.site.Disks, imageDir, testbed.PoolDir(poolName)} {
			if v, err := w.Host(host).Volume(dir); err == nil {
				evictFiles(v.Dir())
			}
		}
	}
}

// evictFiles ignores errors: hamgr deletes files meanwhile, and a host may be powered off.
func evictFiles(dir string) {
	_ = filepath.WalkDir(dir+"/", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			_ = volume.Evict(path)
		}
		return nil
	})
}
