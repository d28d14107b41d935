package replication

import (
	"github.com/hamgr/hamgr/hamgr/agent/internal/pools"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
)

// reportSize updates the guest's memory and disks in the cluster state.
func (s *Session) reportSize(volumes []image.Disk) {
	state, o, info := s.guest.Node.Cluster.State(), s.link.policy, s.link.info
	now := core.Order{Memory: info.MemoryBytes, Disks: len(volumes) > 0}
	now.HugePages = state.AsHugePages(preflight.HugePagesOf(info.Domain))
	changed := now.Memory != o.Memory || now.Disks != o.Disks || now.HugePages != o.HugePages
	if state.KnowsPools() && now.Disks {
		now.Pools, now.Origins = pools.Sizes(volumes), image.Origins(s.guest.Node.Libvirt, info)
		now.Shared, now.LeftShared = pools.Shared(s.link.ctx, s.guest.Node.Libvirt, volumes, o.Shared)
		changed = true
	}
	if changed && state.Knows(core.Resized) {
		c := s.link.command(core.Resized, "")
		c.Protection = &core.Protection{Order: now}
		s.guest.Cluster.Report(c, nil)
	}
}
