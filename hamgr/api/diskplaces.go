package api

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/shell"
)

// diskDifferences says where each disk of a guest will be after a move to its backup host. It returns nothing if the
// guest has none, or no longer exists.
func (s *Server) diskDifferences(
	ctx context.Context, st core.State, p core.Protection, info apiv1.DomainInfo,
) (list []apiv1.Difference) {
	if !info.Disks || p.Backup == "" || s.host(p.Backup).Places == nil {
		return nil
	}
	places, err := s.placesOnBackup(ctx, st, p)
	if err != nil && !isCode(err, apiv1.CodeNotFound) {
		unknown := diskDifference(p)
		unknown.Warning, unknown.Effect = true, fmt.Sprintf("cannot tell where %s keeps its disks: %v", p.Backup, err)
		return []apiv1.Difference{unknown}
	}
	return describePlaces(p, places, info.Origins)
}

// describePlaces describes what a move does to the disks. Those that differ only in their names share an entry.
func describePlaces(p core.Protection, places []apiv1.DiskPlace, own map[string]core.Origin) (list []apiv1.Difference) {
	targets, entries := map[string][]string{}, map[string]int{} // by the effect on a disk without a name
	for _, place := range places {
		origin := own[place.Target]
		effect := describePlace(p, nil, place, origin).Effect
		if targets[effect] == nil {
			entries[effect], list = len(list), append(list, apiv1.Difference{})
		}
		targets[effect] = append(targets[effect], place.Target)
		list[entries[effect]] = describePlace(p, targets[effect], place, origin)
	}
	return list
}

func (s *Server) placesOnBackup(ctx context.Context, st core.State, p core.Protection) ([]apiv1.DiskPlace, error) {
	needs, err := hosts.Wanted(ctx, s.host(p.Primary), st, p)
	if err != nil {
		return nil, err
	}
	return s.host(p.Backup).Places(ctx, p.Domain, p.UUID, needs.Disks)
}

func diskDifference(p core.Protection) apiv1.Difference {
	return apiv1.Difference{Code: "disks", Modes: []string{string(cmp.Or(p.Mode, core.Buffer))}}
}

// describePlace describes what a move does to some disks that are alike. own is the present image of one of them, unless
// hamgr has created that.
func describePlace(p core.Protection, targets []string, place apiv1.DiskPlace, own core.Origin) apiv1.Difference {
	d, disks := diskDifference(p), strings.Join(targets, ", ")
	if len(targets) > 1 {
		disks = "each of " + disks
	}
	if place.Overlay {
		d.Warning = true
		d.Effect = fmt.Sprintf("%s stays on shared storage, but its writes go to an overlay in %s", disks, place.Dir)
		d.Advice = "snapshots and backups of the share will lack these writes, so schedule hamgr backup --nightly"
		return d
	}

	d.Warning = place.Warning
	d.Effect = fmt.Sprintf("after a move or a failover, %s is a raw file in %s on %s", disks, place.Dir, p.Backup)
	if place.PassedOver != "" {
		d.Effect += fmt.Sprintf(", not in pool %s (%s)", place.Pool, place.PassedOver)
	}
	if place.PageCache {
		d.Warning, d.Advice = true, "put the pool on a file system with direct I/O, such as ext4 or XFS"
		d.Effect += fmt.Sprintf(" (pool %s has no direct I/O, and the host's page cache can lengthen pauses and failovers)",
			place.Pool)
	}
	var leaves string
	switch {
	case strings.HasPrefix(own.Path, "/dev/zvol/"):
		leaves = "its ZFS volume and that volume's snapshots"
	case strings.HasPrefix(own.Path, "/dev/"):
		leaves = "its LVM volume or block device, and any snapshots of that"
	case own.Path != "" && own.Format != "raw":
		leaves = "the " + own.Format + " format, with any internal snapshots"
	default:
		return d
	}
	d.Warning, d.Effect = true, d.Effect+", so it leaves "+leaves
	d.Advice = fmt.Sprintf("it normally returns to that image when it is back on %s; "+
		"on another host, hamgr disks %s --move POOL converts it", p.Primary, shell.Arg(p.Domain))
	return d
}
