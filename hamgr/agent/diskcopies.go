package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain"
)

// DiskCopies lists the copies of a guest's disks on this host.
func (a *Agent) DiskCopies(ctx context.Context, name string) ([]client.DiskCopy, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	images, err := a.node.Libvirt.ImagesOf(ctx, name)
	if err != nil && !errors.Is(err, domain.ErrNoDomain) {
		return nil, err
	}
	if len(images.Paths) == 0 || images.UUID != a.node.Cluster.State().Protections[name].UUID {
		return nil, nil
	}
	c := client.DiskCopy{Host: a.node.Name, Role: "primary", Defined: true, Running: images.Running, Files: images.Paths}
	for _, path := range images.Paths {
		if _, err := os.Stat(path); err != nil && filepath.IsAbs(path) {
			c.Defined = false
		}
	}
	return []client.DiskCopy{c}, nil
}
