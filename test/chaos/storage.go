package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/testbed"
	"github.com/hamgr/hamgr/test/volume"
)

// poolName is the storage pool that the pool faults are done to. Only the first guest uses it.
const poolName = "pool"

// imageDir holds the disks with which the guests first start. It fails together with disk_dir.
const imageDir = "/var/lib/libvirt/images"

// failingDirs returns the mount points of the volumes that a storage fault hits.
func (w *world) failingDirs(f catalogue.Fault) []string {
	switch {
	case f.Part == catalogue.PartState:
		return []string{w.site.Data}
	case f.Pool:
		return []string{testbed.PoolDir(poolName)}
	case w.large.MemoryMiB > 0: // Volumes take memory, so the large guest's first disks are not on one.
		return []string{w.site.Disks}
	}
	return []string{imageDir, w.site.Disks}
}

func (w *world) failStorage(ctx context.Context, d done) (func() error, error) {
	var heals []func() error
	healAll := func() (err error) {
		for _, heal := range heals {
			err = errors.Join(err, heal())
		}
		return err
	}
	for _, dir := range w.failingDirs(d.fault) {
		heal, err := w.failVolume(ctx, d, dir)
		if err != nil {
			return nil, errors.Join(err, healAll())
		}
		heals = append(heals, heal)
	}
	return healAll, nil
}

func (w *world) failVolume(ctx context.Context, d done, dir string) (func() error, error) {
	v, err := w.Host(d.Host).Volume(dir)
	if err != nil {
		return nil, err
	}

	switch disk := w.HostDisk(d.Host, dir); d.fault.Storage {
	case catalogue.StorageEIO:
		return v.Heal, v.FailIO()
	case catalogue.StorageStall:
		resume, err := v.Stall()
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = resume() }) // A host cannot be taken down while it waits for its disk.
		return resume, nil
	case catalogue.StorageRepaired:
		return func() error { return disk.Repair(ctx) }, v.Die()
	case catalogue.StorageReplaced:
		return func() error { return disk.Replace(ctx) }, v.Die()
	}
	return v.Heal, v.FillPool()
}

// damagesStorage reports whether the fault is a storage fault that can lose data.
func (d done) damagesStorage() bool {
	return d.fault.Storage != "" && d.fault.Storage != catalogue.StorageStall
}

// hitStorage reports whether a storage fault that can lose data silently was injected in the run.
func (v *verdict) hitStorage() bool {
	return slices.ContainsFunc(v.Faults, func(d done) bool {
		return d.Missed == "" && d.damagesStorage() && d.fault.Leave == 0
	})
}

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
		text, _ := w.Hamgr(ctx, w.awake(), "move", g.Name) // the trace shows whether the guest has moved
		if now, err := g.now(); err == nil && now.Primary != before.Primary {
			return nil
		}
		if sleep(ctx, settle) != nil {
			return fmt.Errorf("it does not move to its replica: %s", text)
		}
	}
}

// evictDisks drops the files in every host's disk_dir from the page cache, which hides writes that the device has lost.
func (w *world) evictDisks() {
	for _, host := range w.hosts() {
		v, err := w.Host(host).Volume(w.site.Disks)
		if err != nil {
			continue
		}
		// Errors are expected: hamgr deletes files meanwhile, and a host may be powered off.
		_ = filepath.WalkDir(v.Dir()+"/", func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				_ = volume.Evict(path)
			}
			return nil
		})
	}
}

// offeredUntil returns the time up to which hamgr promises that the guest's stale replica has every acknowledged write.
// It is zero if hamgr offers no such replica.
func (w *world) offeredUntil(ctx context.Context, g *guest) time.Time {
	status, err := w.Status(ctx, w.awake())
	if err != nil {
		return time.Time{}
	}
	p, err := status.Guest(g.Name)
	if err != nil || p.Phase != core.Lost && p.Phase != core.Off {
		return time.Time{}
	}
	return p.Spare.Of
}

// guaranteedUntil returns the time up to which acknowledged writes must survive a boot from a stale replica. A replica
// keeps everything that it has received unless its storage fails. After a storage fault or a power cut on a volume, it
// has to keep what hamgr offered to the operator.
func (f *fate) guaranteedUntil() time.Time {
	received := revivedFrom(f.story)
	if f.mayLoseUnsynced && !f.offered.IsZero() && f.offered.Before(received) {
		return f.offered
	}
	return received
}

// mayLoseUnsynced reports whether a fault of the run can have discarded data that was not yet flushed.
func (w *world) mayLoseUnsynced(v *verdict) bool {
	return w.volumes && slices.ContainsFunc(v.Faults, func(d done) bool {
		return d.Missed == "" && (d.fault.Power || d.damagesStorage())
	})
}
