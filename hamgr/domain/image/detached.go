package image

import (
	"context"
	"fmt"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
)

// CloseDetached makes QEMU close the images of disks that were detached while they were mirrored. libvirt tries that
// once, at the detach, and QEMU refuses because of the mirror. The image then stays open and locked until QEMU exits.
//
// before and mirrored describe the guest at the start of the mirrors, which must have been stopped.
func CloseDetached(ctx context.Context, h *virt.Host, before virt.Info, mirrored []Disk) error {
	now, err := h.Inspect(ctx, before.Name)
	if err != nil || now.PID != before.PID {
		return err
	}
	for _, node := range detachedNodes(before.Domain, now.Domain, mirrored) {
		err := h.Monitor(before.Name).Execute(ctx, "blockdev-del", map[string]any{"node-name": node}, nil)
		if qmp.UnlessRefused(err) != nil { // After a refusal, the node does not exist, or something still uses it.
			return fmt.Errorf("close block node %s: %w", node, err)
		}
	}
	return nil
}

// detachedNodes returns the names that the block nodes of detached images can have, parents before children.
// libvirt numbers the images of a running guest, and never reuses a number.
func detachedNodes(before, now *libvirtxml.Domain, mirrored []Disk) (nodes []string) {
	var indexes []uint
	for _, disk := range mirrored { // An overlay that hamgr added is newer than before.
		var index uint
		if _, err := fmt.Sscanf(disk.Node, "libvirt-%d-format", &index); err == nil {
			indexes = append(indexes, index)
		}
	}
	done := imageIndexes(now)
	for _, index := range append(indexes, imageIndexes(before)...) {
		if slices.Contains(done, index) {
			continue
		}
		done = append(done, index)
		nodes = append(nodes, nodesOfImage(index)...)
	}
	return nodes
}

// nodesOfImage returns the names that the block nodes of the image with libvirt's number can have, from top to bottom.
func nodesOfImage(index uint) (nodes []string) {
	for _, layer := range []string{"format", "slice-sto", "storage"} {
		nodes = append(nodes, fmt.Sprintf("libvirt-%d-%s", index, layer))
	}
	return nodes
}

// imageIndexes returns libvirt's numbers for the images of all disks, each chain from top to bottom.
func imageIndexes(d *libvirtxml.Domain) (indexes []uint) {
	for _, disk := range guestxml.Devices(d).Disks {
		if disk.Source != nil && disk.Source.Index != 0 {
			indexes = append(indexes, disk.Source.Index)
		}
		for below := disk.BackingStore; below != nil && below.Index != 0; below = below.BackingStore {
			indexes = append(indexes, below.Index)
		}
	}
	return indexes
}
