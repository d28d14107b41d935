package image

import (
	"strings"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

func TestNewVolumes(t *testing.T) {
	for name, c := range map[string]struct {
		pool string
		move apiv1.MovedDisk
		want []string
	}{
		"LVM": {logicalPool, apiv1.MovedDisk{To: "/dev/vg/a", Pool: "vg"}, []string{`<source dev="/dev/vg/a"></source>`}},
		"RBD": {cephPool, apiv1.MovedDisk{To: "rbd://mon1,mon2:7000/rbd/a", Pool: "vms"}, []string{
			`type="network"`, `protocol="rbd" name="rbd/a"`, `<host name="mon1">`, `<host name="mon2" port="7000">`,
			`<auth username="libvirt">`, `<secret type="ceph" uuid="28028028-0280-4280-8280-280280280280">`,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			h := moveHost(t)
			pool, store := startPool(t, h, c.pool), volumeStore{h, c.move.Pool}
			c.move.Total = 65<<20 + 512
			image, err := store.create(t.Context(), c.move, nil)
			must(t, err)

			xml, flags, err := image.copyArguments("raw")
			must(t, err)
			for _, want := range c.want {
				if !strings.Contains(xml, want) || flags&libvirt.DOMAIN_BLOCK_COPY_REUSE_EXT == 0 {
					t.Errorf("got %s with the flags %b, want the existing image, with %s", xml, flags, want)
				}
			}
			volume, err := pool.LookupStorageVolByName("a")
			must(t, err)
			defer volume.Free()
			if info, err := volume.GetInfo(); err != nil || info.Capacity != c.move.Total {
				t.Errorf("got %+v and %v, want %d bytes", info, err, c.move.Total)
			}
			// The test driver's key of a logical volume is its path, like that of a ZFS volume.
			if got, want := image.id.Distinct(), name == "RBD"; got != want {
				t.Errorf("got %v for the distinctness of %+v, want %v", got, image.id, want)
			}

			wantState := func(id storageid.ID, want storageid.State) {
				t.Helper()
				if got := store.resolve(t.Context(), id); got.State != want {
					t.Errorf("got %v, want %v", got, want)
				}
			}
			wantState(image.id, storageid.Present)
			wantState(storageid.ID{Name: c.move.To, Label: "an earlier volume"}, storageid.Changed)
			must(t, store.remove(t.Context(), image.id))
			wantState(image.id, storageid.Gone)
			must(t, pool.Destroy())
			wantState(image.id, storageid.Unreachable)
		})
	}
}

func TestRoundedVolumeEndsWithTheDisk(t *testing.T) {
	if got := deviceSource("/dev/vg/a", 512, false).Slices; got == nil || got.Slices[0].Size != 512 {
		t.Errorf("got %+v, want a slice of 512 bytes", got)
	}
}

func TestOnlyDevicesAndNetworkImagesInPoolsAreVolumes(t *testing.T) {
	for _, c := range []struct {
		pool, to string
		want     bool
	}{
		{"vg", "/dev/vg/a", true},
		{"vms", "rbd://m/vms/a", true},
		{"ssd", "/ssd/a.raw", false},
		{"", "/dev/vg/a", false},
	} {
		if got := isVolume(apiv1.MovedDisk{Pool: c.pool, To: c.to}); got != c.want {
			t.Errorf("%s in the pool %q: got %v, want %v", c.to, c.pool, got, c.want)
		}
	}
}

func TestCephPoolWithoutASecretNeedsNoCredentials(t *testing.T) {
	for _, auth := range []*libvirtxml.StoragePoolSourceAuth{nil, {Username: "libvirt"}} {
		if got := rbdSource(&libvirtxml.StoragePoolSource{Name: "rbd", Auth: auth}, "a").Network.Auth; got != nil {
			t.Errorf("%+v: got the credentials %+v, want none", auth, got)
		}
	}
}

func TestVolumeErrorsNameTheirCause(t *testing.T) {
	h := moveHost(t)
	startPool(t, h, logicalPool)
	store, move := volumeStore{h, "vg"}, apiv1.MovedDisk{To: "/dev/vg/a", Total: 512}
	wantError(t, store.remove(t.Context(), storageid.ID{Name: move.To}), "no storage vol with matching name")

	createVolume(t, h, "vg", "a")
	_, err := store.create(t.Context(), move, nil)
	wantError(t, err, "already exists")
}

// Each handle of a pool or a volume keeps its connection open.
func TestVolumeStoreFreesItsHandles(t *testing.T) {
	startPool(t, moveHost(t), logicalPool)
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	var conn *libvirt.Connect // The Host reuses it for consecutive calls.
	must(t, h.WithConnection(t.Context(), "keep the connection", func(c *libvirt.Connect) error {
		conn = c
		return c.Ref()
	}))

	store := volumeStore{h, "vg"}
	created, err := store.create(t.Context(), apiv1.MovedDisk{To: "/dev/vg/a", Total: 512}, nil)
	must(t, err)
	must(t, store.resolve(t.Context(), created.id).Err)
	must(t, store.remove(t.Context(), created.id))
	must(t, h.Close())

	references, err := conn.Close()
	must(t, err)
	if references != 0 {
		t.Error("got a connection that is still referenced, want all handles freed")
	}
}

// inexactPool creates volumes with another size than requested, or volumes whose size cannot be read.
type inexactPool struct {
	storagePool
	size       string
	unreadable bool
}

func (p inexactPool) StorageVolCreateXML(xml string, flags libvirt.StorageVolCreateFlags) (*libvirt.StorageVol, error) {
	volume, err := p.storagePool.StorageVolCreateXML(strings.Replace(xml, ">512<", ">"+p.size+"<", 1), flags)
	if err != nil || !p.unreadable {
		return volume, err
	}
	return volume, volume.Delete(0)
}

func TestVolumeIsSlicedUnlessItHasTheSizeOfTheDisk(t *testing.T) {
	for name, c := range map[string]struct {
		pool   inexactPool
		sliced bool
	}{
		"exact":        {pool: inexactPool{size: "512"}},
		"rounded up":   {pool: inexactPool{size: "4194304"}, sliced: true},
		"unknown size": {pool: inexactPool{size: "512", unreadable: true}, sliced: true},
	} {
		t.Run(name, func(t *testing.T) {
			c.pool.storagePool = startPool(t, moveHost(t), logicalPool)
			created, err := newVolume(c.pool, apiv1.MovedDisk{To: "/dev/vg/a", Total: 512})
			must(t, err)
			if got := created.source.Slices != nil; got != c.sliced {
				t.Errorf("got sliced = %v, want %v", got, c.sliced)
			}
		})
	}
}
