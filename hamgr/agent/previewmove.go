package agent

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
)

// PreviewMove makes the checks with which a move in restart mode chooses between a live migration and a reboot.
func (a *Agent) PreviewMove(ctx context.Context, name, to string) (m apiv1.MovePreview, err error) {
	i, err := a.lookup(ctx, name)
	if err != nil {
		return m, err
	}
	bases := a.node.ExpectedBases(ctx, name, i.UUID)
	for target, own := range image.Origins(a.node.Libvirt, i) {
		if slices.Contains(bases, target) { // Nothing is copied for an overlay.
			continue
		}
		m.OwnImages = true
		recorded, _, _ := image.OwnAt(a.node.Libvirt, i.UUID, own.Path) // It has the path of a volume in a storage pool.
		m.FromDevice = m.FromDevice || strings.HasPrefix(cmp.Or(recorded.Path, own.Path), "/dev/")
	}

	s := a.node.Cluster.State()
	if s.Protections[name].Mode != core.ModeRestart {
		return m, nil
	}
	if m.Reboot, err = preflight.WhyNotMigratable(ctx, a.node.Libvirt, i); err != nil || m.Reboot != "" {
		return m, err
	}

	on, err := preflight.Platform(ctx, a.node.Libvirt, i)
	if err != nil {
		return m, err
	}
	needs := apiv1.Needs{XML: i.XML, QEMUVersion: on.QEMUVersion, HostCPU: on.HostCPU, GuestCPU: on.GuestCPU}
	m.Reboot, err = a.node.Host(s.Nodes[to]).CheckMigration(ctx, needs)
	return m, err
}
