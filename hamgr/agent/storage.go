package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/internal/pools"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

// roomTimeout limits the wait for the storage pools in Room, which must be quicker than hosts.QuickTimeout.
const roomTimeout = 300 * time.Millisecond

// Room returns this host's capacity, and what is free for replicas. Values that cannot be determined are 0.
func (a *Agent) Room() *apiv1.Room {
	own := pools.Describe("", a.node.DiskDir, storage.FileSystemOf(a.node.DiskDir))
	r := &apiv1.Room{QEMUVersion: a.installedQEMU(), DiskTotal: own.Total, DiskFree: own.Free, Kept: a.replicas.Kept()}
	r.MemoryTotal, _ = preflight.MemoryInfo("MemTotal")
	r.MemoryFree, _ = node.FreeMemory()
	if !wait.IsClosed(a.ready) {
		return r
	}

	ctx, cancel := context.WithTimeout(context.Background(), roomTimeout)
	defer cancel()
	if list := pools.List(ctx, a.node); ctx.Err() == nil {
		r.Pools, r.Kept = slices.Concat(list, []core.Pool{own}), append(r.Kept, a.orphans(ctx, list)...)
	}
	return r
}

// orphans returns the files in the pools that belong to no copy, and that no guest is known to use.
func (a *Agent) orphans(ctx context.Context, list []core.Pool) []apiv1.KeptDisks {
	return slices.DeleteFunc(pools.Orphans(a.node, list), func(k apiv1.KeptDisks) bool {
		used, err := image.InUse(ctx, a.node.Libvirt, []string{k.Dir}, "")
		return used || err != nil
	})
}

// Places says where this host keeps its replica of a guest's disks, or where it would put a new one.
func (a *Agent) Places(ctx context.Context, name, uuid string, disks []apiv1.Disk) ([]apiv1.DiskPlace, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	g := diskstore.Guest{Name: name, UUID: uuid}
	places := pools.Place(ctx, a.node, g, node.WireDisks(disks))

	p := a.node.Cluster.State().Protections[name]
	for i, planned := range places {
		path := filepath.Join(a.node.Disks().CopyDir(g, p.Generation), planned.Target+".raw")
		if _, err := os.Lstat(path); err != nil || p.Backup != a.node.Name {
			continue
		}
		if data := storage.DataOf(path); data != path {
			places[i] = apiv1.DiskPlace{Target: planned.Target, Pool: planned.Pool, Dir: filepath.Dir(data)}
		} else if planned.InPool() {
			places[i].Dir, places[i].PassedOver, places[i].Warning = a.node.DiskDir, "the existing replica stays where it is", true
		}
	}
	return places, nil
}

// checkDiskSpace checks disk_dir, which must hold the disks that go to no pool.
func (a *Agent) checkDiskSpace(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error) {
	guest, rest := diskstore.Guest{Name: g.Domain, UUID: g.UUID}, slices.Clone(g.Disks)
	var passedOver finding.List
	for i, p := range pools.Place(ctx, a.node, guest, node.WireDisks(g.Disks)) {
		if p.InPool() {
			rest[i].Allocated = 0
		} else if p.Warning {
			passedOver = append(passedOver,
				finding.Block(finding.DiskSpace, "pool %s cannot hold %s: %s", p.Pool, p.Target, p.PassedOver))
		}
	}

	found, err := preflight.CheckDiskDir(ctx, a.node.DiskDir, a.node.Disks().GuestDir(guest), rest)
	if slices.ContainsFunc(found, func(f finding.Finding) bool { return f.Code == finding.DiskSpace }) {
		found = append(passedOver, found...)
	}
	return found, err
}
