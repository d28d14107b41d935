// Package snapshot lists, creates, reverts and deletes libvirt's snapshots in a guest's own images. The guest must have
// no replication session meanwhile.
//
// libvirt stops a guest before it finds out that a revert is impossible, and changes the disks one after another. So
// plan.go checks everything first, and revert.go completes a revert that has failed or was interrupted.
package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// stored is a snapshot as libvirt describes it.
type stored struct {
	apiv1.GuestSnapshot
	xml  libvirtxml.DomainSnapshot
	tree guestxml.Tree // the same, with the elements that this program does not know
}

// deletionMark ends the description of an external snapshot from the moment that later writes may be merged into it.
const deletionMark = " (partly deleted by hamgr; do not revert to it)"

func parse(text string) (s stored, err error) {
	if s.tree, err = guestxml.ReadTree(text); err != nil {
		return s, err
	}
	if err := s.xml.Unmarshal(text); err != nil {
		return s, fmt.Errorf("parse a snapshot: %w", err)
	}

	created, _ := strconv.ParseInt(s.xml.CreationTime, 10, 64) // libvirt writes a number.
	s.Name, s.Time = s.xml.Name, time.Unix(created, 0).UTC()
	s.Description, s.PartlyDeleted = strings.CutSuffix(s.xml.Description, deletionMark)
	s.Memory = s.xml.State == "running" || s.xml.State == "paused"
	s.External = s.tree.FindElement("disks/disk[@snapshot='external']") != nil
	if s.xml.Parent != nil {
		s.Parent = s.xml.Parent.Name
	}
	return s, nil
}

// readAll returns the snapshots of a guest, oldest first. It does not wait for the guest's QEMU. A host that has no
// domain with that name and UUID has no snapshots of it.
func readAll(ctx context.Context, h *virt.Host, name, uuid string) ([]stored, error) {
	all, err := virt.Query(ctx, h, "list the snapshots of "+name, func(c *libvirt.Connect) (all []stored, _ error) {
		d, err := c.LookupDomainByUUIDString(uuid)
		if err != nil {
			return nil, err
		}
		defer func() { _ = d.Free() }()
		handles, err := d.ListAllSnapshots(libvirt.DOMAIN_SNAPSHOT_LIST_TOPOLOGICAL)
		for _, handle := range handles {
			s, unread := readOne(&handle)
			if !virt.HasCode(unread, libvirt.ERR_NO_DOMAIN_SNAPSHOT) { // It has just been deleted otherwise.
				all, err = append(all, s), errors.Join(err, unread)
			}
			_ = handle.Free() // It fails only for an invalid handle.
		}
		return all, err
	})
	if virt.HasCode(err, libvirt.ERR_NO_DOMAIN) {
		return nil, nil
	}
	slices.SortStableFunc(all, func(a, b stored) int { return a.Time.Compare(b.Time) })
	return all, err
}

func readOne(handle *libvirt.DomainSnapshot) (stored, error) {
	text, err := snapshotXML(handle, libvirt.DOMAIN_SNAPSHOT_XML_SECURE)
	if err != nil {
		return stored{}, err
	}
	s, err := parse(text)
	if err == nil {
		s.Current, err = handle.IsCurrent(0)
	}
	return s, err
}

// List returns the snapshots that this host has of a guest, oldest first.
func List(ctx context.Context, h *virt.Host, name, uuid string) ([]apiv1.GuestSnapshot, error) {
	all, err := readAll(ctx, h, name, uuid)
	if err != nil {
		return nil, err
	}
	list := []apiv1.GuestSnapshot{}
	for _, s := range all {
		list = append(list, s.GuestSnapshot)
	}
	return list, nil
}

func find(all []stored, guest, name string) (stored, error) {
	i := slices.IndexFunc(all, func(s stored) bool { return s.Name == name })
	if i < 0 {
		return stored{}, apiv1.Failure(apiv1.CodeNotFound, "see hamgr snapshot list "+shell.Arg(guest),
			"%s has no snapshot %.80q", guest, name)
	}
	return all[i], nil
}

// definition returns the definition that a revert installs for the guest's next start.
func (s stored) definition(guest string) guestxml.Tree {
	e := cmp.Or(s.tree.SelectElement("inactiveDomain"), s.tree.SelectElement("domain")).NotNil().Copy()
	e.Tag = "domain"
	e.SelectElement("name").NotNil().SetText(guest) // It may have been renamed since.
	return guestxml.Tree{Element: e}
}

// memoryFile returns the file with the guest's memory, or "" if there is none.
func (s stored) memoryFile() string {
	return cmp.Or(s.xml.Memory, &libvirtxml.DomainSnapshotMemory{}).File
}

// images returns the paths of the images that have the snapshot's data, by target.
func (s stored) images(ctx context.Context, h *virt.Host) (map[string]string, error) {
	return imagesOf(ctx, h, cmp.Or(s.xml.Domain, &libvirtxml.Domain{}))
}

// imagesOf returns the paths of a domain's writable disks, by target. That of a network disk is empty. Tests replace it.
var imagesOf = func(ctx context.Context, h *virt.Host, d *libvirtxml.Domain) (map[string]string, error) {
	d, err := image.Resolved(ctx, h, d)
	paths := map[string]string{}
	for _, disk := range guestxml.WritableDisks(d) {
		paths[disk.Target.Dev] = image.PathOf(disk)
	}
	return paths, err
}
