package main

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/testbed"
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

// failStorage starts a fault on each volume that it hits, and returns the function that ends it.
func (w *world) failStorage(ctx context.Context, d done) (func() error, error) {
	var heals []func() error
	healAll := func() (err error) {
		if d.killsDisks() { // A disk cannot be repaired while it is in use.
			w.destroyTwins(ctx, d.Host)
		}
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
	case catalogue.StorageSlow:
		return slowDown(ctx, v.Stall)
	case catalogue.StorageRepaired:
		return func() error { return disk.Repair(ctx) }, v.Die()
	case catalogue.StorageReplaced:
		return func() error { return disk.Replace(ctx) }, v.Die()
	}
	return v.Heal, v.FillPool()
}

// killsDisks reports whether the disks of the host's guests fail until an operator repairs them.
func (d done) killsDisks() bool {
	dies := d.fault.Storage == catalogue.StorageRepaired || d.fault.Storage == catalogue.StorageReplaced
	return dies && d.fault.Part == catalogue.PartDisks
}

// A slow device alternates between these times. One wait is too short to count as a stall.
const slowWait, slowWork = 2500 * time.Millisecond, 50 * time.Millisecond

// slowDown stalls a device again and again, until heal is called.
func slowDown(ctx context.Context, stall func() (func() error, error)) (heal func() error, err error) {
	resume, err := stall()
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			_ = sleep(ctx, slowWait)
			if err = resume(); err != nil || sleep(ctx, slowWork) != nil {
				break
			}
			resume, err = stall()
		}
		ended <- err
	}()
	return func() error {
		cancel()
		return <-ended
	}, nil
}
