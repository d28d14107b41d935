package image

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// poolTimeout limits the wait for the list of pools, which delays a guest's protection.
const poolTimeout = 2 * time.Second

// listing keeps a pool whose server is down from using up the calls to libvirt, which a failover needs.
var listing singleflight.Group

// Pool is an active storage pool of libvirt.
type Pool struct {
	Type string // such as dir, fs, netfs or logical
	Dir  string // that has its volumes; empty if they are no files or devices of this host
}

// Pools returns this host's active storage pools, by name. It fails if libvirt lacks its optional storage driver.
func Pools(ctx context.Context, h *virt.Host) (map[string]Pool, error) {
	ctx, cancel := context.WithTimeout(ctx, poolTimeout)
	defer cancel()
	answer := listing.DoChan(fmt.Sprintf("%p", h), func() (any, error) {
		found := map[string]Pool{}
		return found, h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
			active, err := c.ListAllStoragePools(libvirt.CONNECT_LIST_STORAGE_POOLS_ACTIVE)
			for _, pool := range active {
				def := libvirtxml.StoragePool{Target: new(libvirtxml.StoragePoolTarget)}
				// This fails for a pool that has just been stopped.
				if text, err := pool.GetXMLDesc(0); err == nil && def.Unmarshal(text) == nil {
					found[def.Name] = Pool{Type: def.Type, Dir: def.Target.Path}
				}
				pool.Free()
			}
			return err
		})
	})
	select {
	case result := <-answer:
		return result.Val.(map[string]Pool), result.Err
	case <-ctx.Done():
		return nil, fmt.Errorf("list libvirt's storage pools: %w", ctx.Err())
	}
}

// PoolOf returns the name of the innermost pool that contains an image, or "" if there is none.
func PoolOf(ctx context.Context, pools map[string]Pool, path string) (name string) {
	if !filepath.IsAbs(path) {
		return ""
	}
	place := placeOf(ctx, path)
	for _, other := range slices.Sorted(maps.Keys(pools)) {
		p := pools[other]
		inside := filepath.IsAbs(p.Dir) && anyWithin([]string{path}, p.Dir)
		if !inside && slices.Contains([]string{"dir", "fs", "logical"}, p.Type) {
			inside = place.within(ctx, p.Dir)
		}
		if inside && len(p.Dir) > len(pools[name].Dir) {
			name = other
		}
	}
	return name
}
