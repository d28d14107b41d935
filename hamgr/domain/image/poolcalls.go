package image

import (
	"context"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func definitionOf(pool *libvirt.StoragePool) (def libvirtxml.StoragePool, err error) {
	text, err := pool.GetXMLDesc(0)
	if err != nil {
		return def, err
	}
	err = def.Unmarshal(text)
	return def, err
}

// withPool looks up a storage pool, runs f, and frees the pool.
func withPool(ctx context.Context, h *virt.Host, name string, f func(*libvirt.StoragePool) error) error {
	_, err := queryPool(ctx, h, name, func(pool *libvirt.StoragePool) (any, error) { return nil, f(pool) })
	return err
}

// queryPool is withPool for a function with a result.
func queryPool[T any](
	ctx context.Context, h *virt.Host, name string, f func(*libvirt.StoragePool) (T, error),
) (T, error) {
	return virt.Query(ctx, h, "use the storage pool "+name, func(c *libvirt.Connect) (none T, _ error) {
		pool, err := c.LookupStoragePoolByName(name)
		if err != nil {
			return none, err
		}
		defer pool.Free()
		return f(pool)
	})
}
