package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/pools"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// This file lists what guests have left on this host's storage, and judges whether their owner can delete it.

const (
	mayHaveWrites = "it may have writes that no other copy has"
	hasSnapshots  = "it is outdated, but no other copy has its snapshots"
)

// UnusedDisks lists the images and copies on this host that no guest runs from, except ordinary replicas. If guest is
// not empty, it lists only those of guests with that name.
func (a *Agent) UnusedDisks(ctx context.Context, guest string) (list []apiv1.UnusedDisk, err error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	s := a.node.Cluster.State()
	wanted := func(name string) bool { return guest == "" || name == guest }
	uuids, ownErr := image.GuestsWithOwn(a.node.Libvirt)
	guests, copiesErr := a.node.Disks().Guests(s)
	replaced, replacedErr := definition.ReplacedImages(definition.KeepDir(a.node.DataDir))
	if err := errors.Join(ownErr, copiesErr, replacedErr); err != nil {
		return nil, err
	}

	for _, uuid := range uuids {
		record, err := image.LoadOwn(a.node.Libvirt, uuid)
		if err != nil {
			return nil, err
		}
		if name := s.PresentName(record.Guest, uuid); wanted(name) {
			list = append(list, a.setAsideImages(ctx, diskstore.Guest{Name: name, UUID: uuid}, record, s)...)
		}
	}
	for _, r := range replaced {
		if r.Guest = s.PresentName(r.Guest, r.UUID); wanted(r.Guest) {
			list = append(list, a.replacedImage(ctx, r)...)
		}
	}
	for _, g := range slices.DeleteFunc(guests, func(g diskstore.Guest) bool { return !wanted(g.Name) }) {
		copies, err := a.unusedCopies(ctx, g, s)
		if err != nil {
			return nil, err
		}
		list = append(list, copies...)
	}
	for _, k := range a.orphans(ctx, pools.List(ctx, a.node)) {
		if wanted(k.Domain) {
			list = append(list, apiv1.UnusedDisk{
				Domain: k.Domain, Kind: apiv1.UnusedOrphan, Paths: []string{k.Dir}, Bytes: k.Bytes, Written: k.Written,
				Deletable: apiv1.DeletableMaybe, Reason: "it belongs to no copy",
			})
		}
	}

	for i := range list {
		list[i].Host = a.node.Name
	}
	return list, nil
}

// LeftBehind lists the own images and the snapshots that protected guests have on this host. If guest is not empty, it
// lists only those of that guest.
func (a *Agent) LeftBehind(ctx context.Context, guest string) (list []apiv1.LeftBehind, err error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	snapshots, err := a.node.Libvirt.SnapshotNames(ctx)
	if err != nil {
		return nil, err
	}
	s := a.node.Cluster.State()
	for name, p := range s.Protections {
		if guest != "" && name != guest {
			continue
		}
		own, err := image.OwnImages(a.node.Libvirt, p.UUID)
		if err != nil {
			return nil, err
		}
		images := s.CurrentOrigins(name)
		maps.DeleteFunc(images, func(target string, origin core.Origin) bool {
			o := own[target]
			unreported := origin.Host == "" && o.Is(origin.Path) && (p.CopyShared || !o.Shared)
			return origin.Host != a.node.Name && !unreported || isDeleted(ctx, origin, o)
		})
		l := apiv1.ImagesLeftBehind(a.node.Name, name, images)
		if l.Snapshots = snapshots[p.UUID]; len(l.Images)+len(l.Snapshots) > 0 {
			list = append(list, l)
		}
	}
	return list, nil
}

// isDeleted reports whether a disk's image on this host is known to be gone. The record o ends with the image, or when
// the disk is detached, but the origin remains.
func isDeleted(ctx context.Context, origin core.Origin, o image.Own) bool {
	if o.IsAside {
		return o.Check(ctx).State == storageid.Gone
	}
	_, err := storageid.Identify(ctx, origin.Path)
	return errors.Is(err, fs.ErrNotExist)
}

func (a *Agent) setAsideImages(ctx context.Context, g diskstore.Guest, record image.OwnRecord, s core.State,
) (list []apiv1.UnusedDisk) {
	for _, o := range record.Images {
		if !o.IsAside {
			continue
		}
		d := apiv1.UnusedDisk{Domain: g.Name, Kind: apiv1.UnusedSetAside, Paths: []string{o.Aside}, Original: o.Path}
		var exists bool
		if d.Bytes, d.Written, exists = o.Usage(ctx); exists {
			d.Deletable, d.Reason = a.judgeSetAside(ctx, g, o, s)
			if o.Mixed {
				d.Reason += "; a merge into it is unfinished, so it is corrupt without its overlay"
			}
			list = append(list, d)
		}
	}
	return list
}

// replacedImage lists an image that a rollback has replaced, unless it is gone or a guest uses it again.
func (a *Agent) replacedImage(ctx context.Context, r definition.ReplacedImage) []apiv1.UnusedDisk {
	d := apiv1.UnusedDisk{
		Domain: r.Guest, Kind: apiv1.UnusedReplaced, Paths: []string{r.Path}, Original: r.Original,
		Deletable: apiv1.DeletableMaybe, Reason: "a rollback has replaced it, so it may have data that no other copy has",
	}
	var exists bool
	if d.Bytes, d.Written, exists = (image.Own{Path: r.Original, Aside: r.Path}).Usage(ctx); !exists {
		return nil
	}
	switch used, err := image.InUse(ctx, a.node.Libvirt, d.Paths, ""); {
	case used:
		return nil
	case err != nil:
		d.Deletable, d.Reason = apiv1.DeletableUnknown, err.Error()
	}
	return []apiv1.UnusedDisk{d}
}

// judgeSetAside says whether a set-aside image can be deleted, and why.
func (a *Agent) judgeSetAside(ctx context.Context, g diskstore.Guest, o image.Own, s core.State) (apiv1.Deletable, string) {
	above, err := image.OverlaysOn(ctx, a.node.Libvirt, g.UUID, o)
	if len(above) > 0 {
		return apiv1.DeletableNo, "the overlay " + above[0] + " lies on it"
	}
	// A definition that names a renamed image was written for that purpose. Any other one is outdated.
	obsolete := g.UUID
	if o.Name != "" || a.node.SettledOn(g.Name, g.UUID) == a.node.Name {
		obsolete = ""
	}
	used, useErr := image.InUse(ctx, a.node.Libvirt, []string{o.Aside}, obsolete)
	known := s.DiskCopies(g.Name, g.UUID)
	if !used && useErr == nil && o.Name == "" && len(known) > 0 { // It has kept its name, also on the other hosts.
		used, useErr = a.usedOn(ctx, known[0].Host, g.Name, o)
	}
	if used {
		return apiv1.DeletableNo, "a guest uses it"
	}
	snapshots, snapshotErr := o.HasSnapshots(ctx)
	if err := errors.Join(err, useErr, snapshotErr); err != nil {
		return apiv1.DeletableUnknown, err.Error()
	}

	older := protocol.Copy{DiskCopy: core.DiskCopy{Host: a.node.Name, Role: core.RoleReplica, State: core.CopyOutdated}}
	protected := s.Protections[g.Name].UUID == g.UUID
	switch answer := o.Check(ctx); {
	case protected && (!protocol.MayDelete(older, known) || reliesOnOldDisks(s, s.Protections[g.Name], a.node.Name)):
		return apiv1.DeletableNo, "the guest may have to boot from it"
	case answer.State == storageid.Changed:
		return apiv1.DeletableMaybe, answer.Err.Error()
	case answer.State != storageid.Present && filepath.IsAbs(o.Path): // Only QEMU can open an image on the network.
		return apiv1.DeletableUnknown, answer.Err.Error()
	case o.Timeline == 0:
		return apiv1.DeletableMaybe, "the guest left it under an earlier release; " +
			"it is outdated, unless the guest has booted from a stale copy since"
	case a.node.MayHaveDiverged(s, g.Name, g.UUID, o), !protocol.MayDelete(older, known):
		return apiv1.DeletableMaybe, mayHaveWrites
	case o.Replaced(s.OriginsOf(g.Name)) && !o.MovedOn(s.OriginsOf(g.Name)):
		return apiv1.DeletableMaybe, "disk " + o.Target + " has had another image since, which may be another disk"
	case snapshots:
		return apiv1.DeletableMaybe, hasSnapshots
	case protected && !o.Retired && o.Unfit == "" && !a.node.IsFormer(s, g.Name, o):
		return apiv1.DeletableYes, "it is outdated, but the guest can return to it while it exists"
	}
	return apiv1.DeletableYes, "it is outdated; the guest's newest disks were last seen on " + known[0].Host
}

// reliesOnOldDisks reports whether a guest is off, and its outdated images on a host are its only protection against the
// loss of its newest disks.
func reliesOnOldDisks(s core.State, p core.Protection, host string) bool {
	return p.Phase == core.Off && (s.TransferObstacle(p) != "" || p.Primary != host && s.SecondCopy(p) == "")
}

// unusedCopies lists a guest's detached disks, and its copies in disk_dir that its protection does not rely on.
func (a *Agent) unusedCopies(ctx context.Context, g diskstore.Guest, s core.State) (list []apiv1.UnusedDisk, err error) {
	copies, err := a.node.Disks().Copies(g, s)
	if err != nil {
		return nil, err
	}
	obsolete := ""
	if host := a.node.SettledOn(g.Name, g.UUID); host != "" && host != a.node.Name {
		obsolete = g.UUID
	}
	add := func(d apiv1.UnusedDisk, files ...string) {
		switch used, err := image.InUse(ctx, a.node.Libvirt, files, obsolete); {
		case used:
			return
		case err != nil:
			d.Deletable, d.Reason = apiv1.DeletableUnknown, err.Error()
		}
		d.Domain, d.Paths = g.Name, append(d.Paths, inPools(files...)...)
		d.Bytes, d.Written = image.UsageOf(ctx, files)
		list = append(list, d)
	}

	for _, c := range copies {
		d := apiv1.UnusedDisk{Kind: apiv1.UnusedCopy, Paths: filesOfCopy(c)}
		if d.Deletable, d.Reason = judgeCopy(c, s); d.Deletable != apiv1.DeletableNo {
			add(d, c.Info.Files...)
		}
	}
	detached, _ := a.node.Disks().Detached(g) // A directory that cannot be read is listed as an unknown copy.
	for _, path := range detached {
		add(apiv1.UnusedDisk{
			Kind: apiv1.UnusedDetached, Paths: []string{path}, Deletable: apiv1.DeletableMaybe,
			Reason: "it was detached from the guest",
		}, path)
	}
	return list, nil
}

// filesOfCopy returns the files that hamgr has created for a copy, with the disks first. Their directory may also have
// the owner's files, such as the disk of a clone, so it is returned only for a copy whose files are unknown.
func filesOfCopy(c diskstore.Copy) []string {
	if len(c.Info.Files) == 0 {
		return []string{c.Dir}
	}
	var disks, others []string
	for _, path := range c.Info.Files {
		if image.IsDiskFile(path) {
			disks = append(disks, path)
		} else {
			others = append(others, path)
		}
	}
	return append(disks, others...)
}

// judgeCopy says whether a copy in disk_dir that no guest uses can be deleted, and why.
func judgeCopy(c diskstore.Copy, s core.State) (apiv1.Deletable, string) {
	protected := s.Protections[c.Domain].UUID == c.UUID
	superseded := protocol.MayDelete(c.Copy, s.DiskCopies(c.Domain, c.UUID))
	if superseded {
		switch found, err := storage.HasSnapshots(c.Info.Files...); {
		case err != nil:
			return apiv1.DeletableUnknown, err.Error()
		case found:
			return apiv1.DeletableMaybe, hasSnapshots
		}
	}

	switch stays := protocol.DisksStay(c.Copy, s); {
	case c.State == core.CopyUnknown:
		return apiv1.DeletableUnknown, c.Problem
	case protected && superseded && isThirdCopy(c, s):
		p := s.Protections[c.Domain]
		return apiv1.DeletableYes, fmt.Sprintf("it is %s; the guest's newest disks were last seen on %s and %s",
			c.State, p.Primary, p.Spare.Node)
	case protected && !c.Diverged && (stays == protocol.Always || c.State == core.CopyInconsistent):
		return apiv1.DeletableNo, ""
	case superseded:
		return apiv1.DeletableYes, fmt.Sprintf("it is %s, and hamgr will delete it", c.State)
	case c.State == core.CopyUpToDate:
		return apiv1.DeletableMaybe, "it has the last data of a guest that no longer uses it"
	}
	return apiv1.DeletableMaybe, mayHaveWrites
}

// isThirdCopy reports whether a guest is off, and has two current copies on other hosts. hamgr keeps such a copy, because
// the state of a guest that is off does not show whether those hosts still exist.
func isThirdCopy(c diskstore.Copy, s core.State) bool {
	p := s.Protections[c.Domain]
	needed := slices.Contains([]string{p.Primary, p.Spare.Node, p.Transfer.Host}, c.Host)
	return p.Phase == core.Off && s.SecondCopy(p) != "" && s.TransferObstacle(p) == "" && !needed
}
