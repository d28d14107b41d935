package image

import (
	"context"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// storagePool is the part of libvirt.StoragePool that a move uses.
type storagePool interface {
	Refresh(flags uint32) error
	GetXMLDesc(flags libvirt.StorageXMLFlags) (string, error)
	GetInfo() (*libvirt.StoragePoolInfo, error)
	ListStorageVolumes() ([]string, error)
	LookupStorageVolByName(name string) (*libvirt.StorageVol, error)
	StorageVolCreateXML(xml string, flags libvirt.StorageVolCreateFlags) (*libvirt.StorageVol, error)
}

func definitionOf(pool storagePool) (def libvirtxml.StoragePool, err error) {
	text, err := pool.GetXMLDesc(0)
	if err != nil {
		return def, err
	}
	err = def.Unmarshal(text)
	return def, err
}

// withPool looks up a storage pool, runs f, and frees the pool.
func withPool(ctx context.Context, h *virt.Host, name string, f func(storagePool) error) error {
	_, err := queryPool(ctx, h, name, func(pool storagePool) (any, error) { return nil, f(pool) })
	return err
}

// queryPool is withPool for a function with a result.
func queryPool[T any](
	ctx context.Context, h *virt.Host, name string, f func(storagePool) (T, error),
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
