package testbed

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/test/lab"
)

// HostDisk is a file system of a stock host, on a device that can fail.
type HostDisk struct {
	host *lab.Host
	dir  string
}

// HostDisk returns the disk at dir, which comes from Options.Volumes or from AddHostDisk.
func (b *Bed) HostDisk(host, dir string) HostDisk { return HostDisk{b.Host(host), dir} }

// AddHostDisk moves a directory of a running host to a disk of its own. No guest may be using the directory.
func (b *Bed) AddHostDisk(ctx context.Context, host, dir string, size int64) (HostDisk, error) {
	d := b.HostDisk(host, dir)
	add := func() error { return d.host.AddVolume(lab.Volume{Dir: dir, Size: size}) }
	return d, d.whileUnused(ctx, func() error { return d.keepFiles(ctx, add) })
}

// Die makes all reads and writes of the device fail, until Repair, Replace or the host's next boot.
func (d HostDisk) Die() error {
	v, err := d.host.Volume(d.dir)
	if err != nil {
		return err
	}
	return v.Die()
}

// Stall blocks the device at its next write, until resume is called.
func (d HostDisk) Stall() (resume func() error, err error) {
	v, err := d.host.Volume(d.dir)
	if err != nil {
		return nil, err
	}
	return v.Stall()
}

// Repair brings the disk back with its data. It fails if a file on the disk stays open.
func (d HostDisk) Repair(ctx context.Context) error {
	return d.whileUnused(ctx, func() error { return d.host.RepairVolume(d.dir) })
}

// Replace swaps the disk for an empty one.
func (d HostDisk) Replace(ctx context.Context) error {
	return d.whileUnused(ctx, func() error { return d.host.ReplaceVolume(d.dir) })
}

// Remove undoes AddHostDisk. It discards the files on the disk, unless they are hamgr's state.
func (d HostDisk) Remove(ctx context.Context) error {
	remove := func() error {
		_, err := d.host.RemoveVolume(d.dir)
		return err
	}
	if d.dir != DataDir {
		return remove()
	}
	return d.whileUnused(ctx, func() error {
		if err := d.host.RepairVolume(d.dir); err != nil {
			return err
		}
		return d.keepFiles(ctx, remove)
	})
}

// whileUnused stops the daemon during a change to the disk with its state. Other disks change while it runs.
func (d HostDisk) whileUnused(ctx context.Context, change func() error) error {
	if d.dir != DataDir {
		return change()
	}
	if err := d.sh(ctx, "systemctl stop hamgr"); err != nil {
		return err
	}
	return errors.Join(change(), d.sh(ctx, "systemctl reset-failed hamgr; systemctl start --no-block hamgr"))
}

// keepFiles carries the directory's files over to the file system that is there after the change.
func (d HostDisk) keepFiles(ctx context.Context, change func() error) error {
	if err := d.sh(ctx, `mkdir -p "$1" && cp -aT "$1" /var/tmp/kept && find "$1" -mindepth 1 -delete`); err != nil {
		return err
	}
	return errors.Join(change(), d.sh(ctx, `cp -aT /var/tmp/kept "$1" && rm -r /var/tmp/kept && sync -f "$1"`))
}

func (d HostDisk) sh(ctx context.Context, script string) error {
	if _, err := d.host.Exec(ctx, "sh", "-c", script, "sh", d.dir); err != nil {
		return fmt.Errorf("change the disk at %s: %w", d.dir, err)
	}
	return nil
}
