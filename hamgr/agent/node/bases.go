package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file relates the bases of a replica's overlays (storage.Base) to the images that this host has set aside.

// ErrBaseLost means that the image below a replica is known to have changed or to be gone.
var ErrBaseLost = errors.New("the image below the replica is no longer as it was")

// BaseFor describes a set-aside image as the base of a new overlay.
func BaseFor(ctx context.Context, o image.Own) (storage.Base, error) {
	base := storage.Base{Target: o.Target, Image: wire.Image{File: o.Aside, Format: o.Format}, Version: o.Version}
	if o.Format == "file" || o.Format == "host_device" { // libvirt has opened a raw image without a format driver.
		base.Format = "raw"
	}
	templates, err := image.AtEitherName(ctx, o, func(path string) (string, error) {
		return describeTemplates(ctx, wire.Image{File: path, Format: base.Format})
	})
	base.ID = o.Stamp + templates
	return base, err
}

// describeTemplates returns a text that changes when one of an image's backing files does.
func describeTemplates(ctx context.Context, i wire.Image) (string, error) {
	if i.Format != "qcow2" {
		return "", nil
	}
	return storageid.Call(ctx, "the templates of "+i.File, func() (text string, err error) {
		err = asuser.OrOwner(i.File, func() error {
			chain, err := storage.BackingChain(i.File)
			top, unread := os.Open(i.File) // BackingChain takes a missing file or permission for the end of the chain.
			if unread != nil {
				return unread
			}
			top.Close()

			text = ""
			for _, path := range chain {
				if st, unknown := os.Stat(path); unknown == nil && st.Mode().IsRegular() {
					text += fmt.Sprintf(" %d@%d", st.Size(), st.ModTime().Unix()) // A copy may have coarser times.
				} else if !errors.Is(unknown, fs.ErrNotExist) {
					err = errors.Join(err, unknown)
				}
			}
			return err
		})
		return text, err
	})
}

// CheckBases returns nil if the bases of a guest's replica are unchanged. It waits for at most storageid.Patience.
// After any error but ErrBaseLost, their state is unknown.
func (n *Node) CheckBases(ctx context.Context, uuid string, bases storage.Bases) (unknown error) {
	ctx, cancel := context.WithTimeout(ctx, storageid.Patience)
	defer cancel()
	for _, base := range bases {
		lost, err := n.checkBase(ctx, uuid, base)
		if lost { // The cause is only text, because it is no failure of the replica's own storage.
			return fmt.Errorf("%w: %s", ErrBaseLost, err.Error())
		}
		unknown = errors.Join(unknown, err)
	}
	return unknown
}

func (n *Node) checkBase(ctx context.Context, uuid string, base storage.Base) (lost bool, _ error) {
	o, found, err := image.OwnAt(n.Libvirt, uuid, base.File)
	if err != nil {
		return false, err
	}
	if !found || !o.IsAside {
		return true, fmt.Errorf("%s is no longer set aside", base.File)
	}
	if err := o.Damaged(); err != nil {
		return true, err
	}
	if answer := o.Check(ctx); answer.State != storageid.Present {
		return answer.State == storageid.Changed || answer.State == storageid.Gone, answer.Err
	}

	now, err := BaseFor(ctx, o)
	if err == nil && now.ID != base.ID {
		return true, fmt.Errorf("%s or its template has been written to", base.File)
	}
	return false, err
}

// CheckRead must follow the reads from bases whose data is passed on. It returns nil or ErrBaseLost.
func (n *Node) CheckRead(ctx context.Context, uuid string, bases storage.Bases) error {
	if err := n.CheckBases(ctx, uuid, bases); errors.Is(err, ErrBaseLost) {
		return err
	}
	return nil
}

// OpenBase opens a base through a QEMU without a guest, so that limit applies to each read even if the storage hangs.
func (n *Node) OpenBase(ctx context.Context, base storage.Base, limit time.Duration) (*image.Reader, error) {
	image.AwaitSetAside(ctx, base.File)
	readers, err := image.Open(ctx, n.Libvirt, limit, mirror.Image{Name: base.Target, Path: base.File, Format: base.Format})
	if err != nil {
		return nil, fmt.Errorf("open the image below the replica of disk %s: %w", base.Target, err)
	}
	return readers[0], nil
}

// ExpectedBases returns the targets of the disks whose replica on this host would lie over their own image, once the
// guest has left that. It changes nothing.
func (n *Node) ExpectedBases(ctx context.Context, name, uuid string) (targets []string) {
	ctx, cancel := context.WithTimeout(ctx, storageid.Patience)
	defer cancel()
	images, _ := image.OwnImages(n.Libvirt, uuid) // Without the record, there will be no overlay either.
	s := n.Cluster.State()
	for target, o := range images {
		lost := o.IsAside && (o.Damage != "" || o.Check(ctx).State != storageid.Present || o.CheckNameFree(ctx, uuid) != nil)
		if !o.MergesOnRequest() && !lost && !n.MayHaveDiverged(s, name, uuid, o) && !n.IsFormer(s, name, o) {
			targets = append(targets, target)
		}
	}
	return targets
}

// AsReplica returns a guest's disks with the space that a new replica on this host would need at first.
func (n *Node) AsReplica(ctx context.Context, name, uuid string, disks []image.Disk) []image.Disk {
	disks = slices.Clone(disks)
	if slices.ContainsFunc(disks, func(d image.Disk) bool { return d.Backing != nil }) { // Such a guest gets raw copies.
		return disks
	}
	bases := n.ExpectedBases(ctx, name, uuid)
	for i, d := range disks {
		if slices.Contains(bases, d.Target) {
			disks[i].Allocated = 0
		}
	}
	return disks
}
