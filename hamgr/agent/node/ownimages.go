package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file relates the images of a guest's owner on this host (image.Own) to the cluster's state.

// RecordOwn records the own images that a session replicates. Without the record, they stay in place when the guest
// leaves, so a failure does not prevent the session.
func (n *Node) RecordOwn(ctx context.Context, guest virt.Info, disks []image.Disk) {
	timeline := n.Cluster.State().Protections[guest.Name].DisksSince
	if err := image.RecordOwn(ctx, n.Libvirt, guest, disks, timeline); err != nil {
		n.Log.Warn("the guest's images may keep their names after it has left them", "domain", guest.Name, "err", err)
	}
	if err := image.RecordSettings(ctx, n.Libvirt, guest.Name, guest.UUID); err != nil && !errors.Is(err, virt.ErrNoDomain) {
		n.Log.Warn("the guest's disks may keep hamgr's settings after a return", "domain", guest.Name, "err", err)
	}
	_ = n.ReportOwn(ctx, guest.Name, guest.UUID) // The agent's regular check tries again.
}

// ReportOwn tells the cluster which own images of a guest this host has, and which of them are on a share.
func (n *Node) ReportOwn(ctx context.Context, name, uuid string) error {
	err := n.ReportMoved(ctx, name, uuid, nil)
	if core.Refused(err) { // The generation has changed, so the next call tries again.
		return nil
	}
	return err
}

// ReportMoved is ReportOwn after a move of disks, which retires the guest's images on other hosts. from has the previous
// image of each moved disk, by target.
func (n *Node) ReportMoved(ctx context.Context, name, uuid string, from map[string]string) error {
	s := n.Cluster.State()
	p := s.Protections[name]
	if uuid == "" || p.UUID != uuid || s.Level() < core.OwnImagesLevel {
		return nil
	}
	record, err := image.LoadOwn(n.Libvirt, uuid)
	if err != nil {
		return err
	}
	here, report := core.ImageHost{Name: n.Name}, map[string]core.Origin{}
	for _, o := range record.Images {
		if shared, ok := o.SharedImage(); ok {
			here.Shared = append(here.Shared, shared)
		}
		if !o.Retired && !o.Replaced(p.Origins) {
			report[o.Target] = core.Origin{Host: n.Name}
		}
	}
	var unknown error
	if len(record.Images)+len(from) > 0 && p.Primary == n.Name && hasSettled(p, n.Name) {
		unknown = n.addImagesInUse(ctx, p, record, from, report)
	}

	known, found := p.ImageHost(n.Name)
	if slices.Equal(known.Shared, here.Shared) && (found || len(record.Images) == 0) && maps.Equal(p.Origins, p.OriginsAfter(n.Name, report)) {
		return unknown
	}
	c := core.Command{Kind: core.ImagesRecorded, Domain: name, Generation: p.Generation, ImageHost: &here, Origins: report}
	return cmp.Or(n.Propose(ctx, c), unknown)
}

// addImagesInUse completes the primary's report for core.Protection.OriginsAfter. A definition alone may be outdated, so
// an image counts only if a session has recorded it, or the disk has just been moved to it.
func (n *Node) addImagesInUse(
	ctx context.Context, p core.Protection, record image.OwnRecord, from map[string]string, report map[string]core.Origin,
) error {
	info, err := n.Libvirt.Inspect(ctx, p.Domain)
	if errors.Is(err, virt.ErrNoDomain) {
		return nil
	}
	if err != nil || info.UUID != p.UUID {
		return err
	}
	defined := image.Origins(n.Libvirt, info)
	for _, disk := range guestxml.WritableDisks(info.Domain) {
		target := disk.Target.Dev
		now := defined[target]
		recorded := slices.ContainsFunc(record.Images, func(o image.Own) bool { return o.Is(now.Path) && !o.IsAside })
		if recorded || from[target] != "" {
			now.Host, now.MovedFrom = n.Name, from[target]
		} else {
			now = report[target]
		}
		report[target] = now
	}
	return nil
}

// CatchUpOwn brings the record of a guest's own images in line with what has happened while this host was down.
func (n *Node) CatchUpOwn(ctx context.Context, name, uuid string) error {
	err := n.followRenames(ctx, name, uuid)
	p := n.Cluster.State().Protections[name]
	if p.UUID != uuid || p.Continued != (core.Continuation{Host: n.Name, DisksSince: p.DisksSince}) {
		return err
	}
	return errors.Join(err, image.ContinueOwn(ctx, n.Libvirt, uuid, p.DisksSince, func(target, path string) bool {
		return n.UnchangedSinceShutdown(uuid, target, path)
	}))
}

// SettledOn returns the host that has a guest's newest disks, or "" if the guest may still need this host's own
// images: during a failover, while it is lost, and while this host's copy may have diverged.
func (n *Node) SettledOn(name, uuid string) string {
	if n.Releases.Pending(uuid) { // It is pending until the state contains it.
		return ""
	}
	s := n.Cluster.State()
	if p, protected := s.Protections[name]; protected {
		if p.UUID != uuid || !hasSettled(p, n.Name) {
			return ""
		}
		return p.Primary
	}

	e := s.Ended[name]
	if e.UUID != uuid || e.Lost || e.OlderOn != "" || slices.Contains(slices.Concat(e.Copies, e.Diverged), n.Name) {
		return ""
	}
	return e.Primary
}

// hasSettled reports whether a protected guest's newest disks are on its primary, and it needs no older ones on a host.
func hasSettled(p core.Protection, host string) bool {
	return p.Phase != core.Recovering && p.Phase != core.Lost && p.OlderDisks == "" &&
		!slices.Contains(slices.Concat(p.Copies, p.Diverged, []string{p.Former}), host)
}

// MayHaveDiverged reports whether an own image may have writes that the guest's other copies lack.
func (n *Node) MayHaveDiverged(s core.State, name, uuid string, o image.Own) bool {
	if p := s.Protections[name]; p.UUID == uuid {
		return p.DisksSince != o.Timeline || p.Newest == n.Name || slices.Contains(p.Diverged, n.Name)
	}
	e := s.Ended[name]
	return e.UUID != uuid || e.Lost || e.DisksSince != o.Timeline || slices.Contains(e.Diverged, n.Name)
}

// IsFormer reports whether a guest will not return to an own image, because it has had others since, on any host.
func (n *Node) IsFormer(s core.State, name string, o image.Own) bool {
	origins := s.OriginsOf(name)
	return !origins[o.Target].IsOn(n.Name) || o.Replaced(origins)
}

// SetAside sets aside the own images that a guest has left, if it has settled on a host. xml is that host's
// description of the guest.
func (n *Node) SetAside(ctx context.Context, name, uuid, xml string) error {
	host := n.SettledOn(name, uuid)
	if host == "" {
		return nil
	}
	now, err := guestxml.Parse(xml)
	if err != nil || now.UUID != uuid {
		return err
	}
	if err := n.CatchUpOwn(ctx, name, uuid); err != nil { // SetAside would mistake a renamed image for a deleted one.
		return err
	}
	return image.SetAside(ctx, n.Libvirt, uuid, image.Departure{
		Now: now, Here: host == n.Name, Holds: func() bool { return n.SettledOn(name, uuid) == host },
		UsedElsewhere: func(ctx context.Context, o image.Own) (bool, error) { return n.usedElsewhere(ctx, name, uuid, o) },
	})
}

// OwnBases calls SetAside, and returns the own images on which a new overlay may lie, by target. A merge will overwrite
// them. The error explains why others may not, and does not invalidate the result.
func (n *Node) OwnBases(ctx context.Context, name, uuid, xml string) (map[string]image.Own, error) {
	if images, err := image.OwnImages(n.Libvirt, uuid); len(images) == 0 {
		return nil, err
	}
	failure := n.SetAside(ctx, name, uuid, xml)
	images, err := image.OwnImages(n.Libvirt, uuid)
	failure = errors.Join(failure, err)

	s := n.Cluster.State()
	_, unfit := wait.All(slices.Collect(maps.Keys(images)), func(target string) (any, error) {
		return nil, n.prepareBase(ctx, s, name, uuid, images[target])
	})
	for _, target := range slices.Sorted(maps.Keys(unfit)) {
		failure = errors.Join(failure, unfit[target])
		delete(images, target)
	}
	return images, failure
}

// prepareBase returns nil if a new overlay may lie on an own image.
func (n *Node) prepareBase(ctx context.Context, s core.State, name, uuid string, o image.Own) error {
	if err := n.CheckBase(ctx, s, name, uuid, o); err != nil {
		return err
	}
	return o.Prepare(ctx, n.Libvirt, uuid)
}

// CheckBase says what is known to keep a new overlay off an own image. It changes nothing.
func (n *Node) CheckBase(ctx context.Context, s core.State, name, uuid string, o image.Own) error {
	switch {
	case o.Unfit != "":
		return fmt.Errorf("no overlay can lie on %s: %s", o.Path, o.Unfit)
	case o.Merging:
		return fmt.Errorf("a merge may still write to %s", o.Aside)
	case n.MayHaveDiverged(s, name, uuid, o):
		return fmt.Errorf("%s may have writes that no other copy has", o.Path)
	case n.IsFormer(s, name, o):
		return fmt.Errorf("the guest has had another image since disk %s left %s", o.Target, o.Path)
	}
	return cmp.Or(o.Check(ctx).Err, o.CheckNameFree(ctx, uuid))
}
