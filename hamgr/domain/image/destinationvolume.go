package image

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// volumeStore is the imageStore for a pool of logical volumes, ZFS volumes or RBD images.
type volumeStore struct {
	host *virt.Host
	pool string
}

// isVolume reports whether a disk is moved to a volume, as opposed to a file.
func isVolume(m apiv1.MovedDisk) bool {
	return m.Pool != "" && (isDevice(m.To) || !filepath.IsAbs(m.To))
}

// create relies on the storage to refuse a name that exists.
func (s volumeStore) create(ctx context.Context, m apiv1.MovedDisk, _ *libvirtxml.Domain) (newImage, error) {
	return queryPool(ctx, s.host, s.pool, func(pool storagePool) (newImage, error) { return newVolume(pool, m) })
}

func newVolume(pool storagePool, m apiv1.MovedDisk) (image newImage, _ error) {
	name := filepath.Base(m.To)
	wanted := &libvirtxml.StorageVolume{Name: name, Capacity: &libvirtxml.StorageVolumeSize{Value: m.Total}}
	text, err := wanted.Marshal()
	if err != nil {
		return image, err
	}

	def, err := definitionOf(pool)
	if err != nil {
		return image, err
	}
	volume, err := pool.StorageVolCreateXML(text, 0)
	if err != nil {
		return image, err
	}
	defer volume.Free()

	image.formatted = true // libvirt would create an RBD image again, and refuses to create a slice of a volume.
	if def.Type == "rbd" {
		image.source = rbdSource(def.Source, name)
	} else {
		info, err := volume.GetInfo()
		image.source = deviceSource(m.To, m.Total, err == nil && info.Capacity == m.Total)
	}
	image.id, err = identifyVolume(volume, m.To)
	return image, err
}

// deviceSource returns a source that ends with the disk, because LVM rounds the size of a volume up, and QEMU refuses a
// larger destination.
func deviceSource(path string, size uint64, exact bool) *libvirtxml.DomainDiskSource {
	source := &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: path}}
	if !exact {
		slice := libvirtxml.DomainDiskSlice{Type: "storage", Size: uint(size)}
		source.Slices = &libvirtxml.DomainDiskSlices{Slices: []libvirtxml.DomainDiskSlice{slice}}
	}
	return source
}

// rbdSource returns the source for an image in an RBD pool, with the pool's monitors and credentials. libvirt cannot
// start a guest whose disk names the pool and the volume instead.
func rbdSource(pool *libvirtxml.StoragePoolSource, image string) *libvirtxml.DomainDiskSource {
	network := &libvirtxml.DomainDiskSourceNetwork{Protocol: "rbd", Name: pool.Name + "/" + image}
	for _, host := range pool.Host {
		network.Hosts = append(network.Hosts, libvirtxml.DomainDiskSourceHost{Name: host.Name, Port: host.Port})
	}
	if auth := pool.Auth; auth != nil && auth.Secret != nil {
		secret := &libvirtxml.DomainDiskSecret{Type: "ceph", UUID: auth.Secret.UUID, Usage: auth.Secret.Usage}
		network.Auth = &libvirtxml.DomainDiskAuth{Username: auth.Username, Secret: secret}
	}
	return &libvirtxml.DomainDiskSource{Network: network}
}

// identifyVolume labels a volume with its key. That is the UUID of a logical volume, or the name of an RBD image, which
// uniqueImageName has chosen. The key of a ZFS volume is only its path, and proves nothing.
func identifyVolume(volume *libvirt.StorageVol, name string) (storageid.ID, error) {
	key, err := volume.GetKey()
	if err != nil {
		return storageid.ID{Name: name}, err
	}
	if key == name {
		key = ""
	}
	return storageid.ID{Name: name, Label: key}, nil
}

func (s volumeStore) resolve(ctx context.Context, id storageid.ID) storageid.Answer {
	return storageid.ResolveWith(ctx, id, s.lookup)
}

// lookup is a storageid.Lookup.
func (s volumeStore) lookup(ctx context.Context, name string) (storageid.ID, error) {
	return queryPool(ctx, s.host, s.pool, func(pool storagePool) (storageid.ID, error) { return findVolume(pool, name) })
}

func findVolume(pool storagePool, name string) (none storageid.ID, _ error) {
	if err := pool.Refresh(0); err != nil { // libvirt does not notice the changes of other programs.
		return none, err
	}
	volume, err := pool.LookupStorageVolByName(filepath.Base(name))
	if virt.HasCode(err, libvirt.ERR_NO_STORAGE_VOL) {
		return none, fmt.Errorf("volume %s: %w", name, fs.ErrNotExist)
	}
	if err != nil {
		return none, err
	}
	defer volume.Free()
	return identifyVolume(volume, name)
}

func (s volumeStore) remove(ctx context.Context, id storageid.ID) error {
	return withPool(ctx, s.host, s.pool, func(pool storagePool) error {
		volume, err := pool.LookupStorageVolByName(filepath.Base(id.Name))
		if err != nil {
			return err
		}
		defer volume.Free()
		return volume.Delete(0)
	})
}
