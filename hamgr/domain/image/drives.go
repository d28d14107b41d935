package image

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
)

// guestHost is the part of virt.Host that reaches a guest and its QEMU.
type guestHost interface {
	Inspect(ctx context.Context, name string) (virt.Info, error)
	Monitor(name string) *qmp.Client
	WithDomain(ctx context.Context, name, op string, f func(*libvirt.Domain) error) error
}

// driveInfo is the medium in a drive, as QEMU's query-block reports it.
type driveInfo struct {
	Node  string `json:"node-name"`
	Image imageInfo
}

// imageInfo is one image in a backing chain, as QEMU's query-block reports it.
type imageInfo struct {
	File          string     `json:"filename"`
	Format        string     `json:"format"`
	Size          uint64     `json:"virtual-size"`
	Actual        uint64     `json:"actual-size"` // the space that the file occupies
	Dirty         bool       `json:"dirty-flag"`  // its reference counts in the file are stale
	Cluster       uint64     `json:"cluster-size"`
	Backing       *imageInfo `json:"backing-image"`
	BackingFile   string     `json:"backing-filename"`
	BackingFormat string     `json:"backing-filename-format"`
}

// skipFilters describes the chain without the filters that libvirt puts on top for <throttlefilters> and copy_on_read.
// QEMU reports each of them as an image, with the filtered node as its backing image.
func (i *imageInfo) skipFilters() {
	for i.Backing != nil && (i.Format == "throttle" || i.Format == "copy-on-read") {
		*i = *i.Backing
	}
}

// hideZeroes describes the chain as it is without the zeroes that package blockjob puts below it during a copy, and
// reports whether it had any. They would make a plain image look like an overlay. QEMU also replaces the name of each
// image above them with its options.
func (i *imageInfo) hideZeroes() bool {
	switch {
	case i.Backing == nil:
		return false
	case i.Backing.Format == "null-co":
		i.Backing = nil
	case !i.Backing.hideZeroes():
		return false
	}
	var options struct{ File struct{ Filename string } }
	_ = json.Unmarshal([]byte(strings.TrimPrefix(i.File, "json:")), &options) // Any other name is kept.
	i.File = cmp.Or(options.File.Filename, i.File)
	return true
}

// queryDrives returns the media in a guest's drives, by libvirt's alias of the drive. It omits empty drives.
func queryDrives(ctx context.Context, h guestHost, name string) (map[string]*driveInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, virt.QueryTimeout)
	defer cancel()
	var reply []struct {
		Device   string `json:"qdev"`
		Inserted *driveInfo
	}
	if err := monitorOf(h, name).Execute(ctx, "query-block", nil, &reply); err != nil {
		return nil, err
	}
	drives := map[string]*driveInfo{}
	for _, d := range reply {
		if d.Inserted != nil {
			d.Inserted.Image.skipFilters()
			d.Inserted.Image.hideZeroes()
			drives[deviceAlias(d.Device)] = d.Inserted
		}
	}
	return drives, nil
}

// driveOf returns the medium of a writable disk, or nil.
func driveOf(d *libvirtxml.Domain, target string, drives map[string]*driveInfo) *driveInfo {
	for _, disk := range guestxml.WritableDisks(d) {
		if disk.Target.Dev == target && disk.Alias != nil {
			return drives[disk.Alias.Name]
		}
	}
	return nil
}

// deviceAlias extracts libvirt's alias from QEMU's name of a device. That name is either the alias itself
// (scsi0-0-0-0) or a path (/machine/peripheral/virtio-disk0/virtio-backend). QEMU's built-in devices have no alias, and
// their names are returned unchanged.
func deviceAlias(device string) string {
	alias, _, _ := strings.Cut(strings.TrimPrefix(device, "/machine/peripheral/"), "/")
	return cmp.Or(alias, device)
}
