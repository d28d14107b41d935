package image

import (
	"context"
	"errors"
	"math"
	"os"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
)

const (
	logicalPool = `<pool type='logical'><name>vg</name><source><name>vg</name></source></pool>`
	cephPool    = `<pool type='rbd'><name>vms</name><source><name>rbd</name><host name='mon1'/><host name='mon2' port='7000'/>
		<auth type='ceph' username='libvirt'><secret uuid='28028028-0280-4280-8280-280280280280'/></auth></source></pool>`
)

func startPool(t *testing.T, h *virt.Host, xml string) (pool *libvirt.StoragePool) {
	t.Helper()
	must(t, h.WithConnection(t.Context(), "start a pool", func(c *libvirt.Connect) (err error) {
		pool, err = c.StoragePoolDefineXML(xml, 0)
		return err
	}))
	t.Cleanup(func() {
		_ = pool.Destroy() // The test may have stopped it.
		must(t, errors.Join(pool.Undefine(), pool.Free()))
	})
	must(t, pool.Create(0))
	return pool
}

func createVolume(t *testing.T, h *virt.Host, pool, name string) {
	t.Helper()
	_, err := volumeStore{h, pool}.create(t.Context(), apiv1.MovedDisk{To: "/dev/" + pool + "/" + name, Total: 1}, nil)
	must(t, err)
}

func TestUnsuitableDestinations(t *testing.T) {
	h := moveHost(t)
	startPool(t, h, cephPool)
	startPool(t, h, `<pool type='iscsi-direct'><name>san</name><source><host name='san'/><device path='iqn.2026-12.test:1'/>
		<initiator><iqn name='iqn.2026-12.test:2'/></initiator></source></pool>`)

	for want, q := range map[string]apiv1.DiskMoveRequest{
		"cannot create volumes in pool san, which has the type iscsi-direct": {Dir: "san"},

		"can only be raw":       {Dir: "vms", Format: "qcow2"},
		"must be raw or qcow2":  {Dir: "vms", Format: "vmdk"},
		"no active pool":        {Dir: "none"},
		"there is no directory": {Dir: writeImage(t, t.TempDir()+"/file")},
		"inside hamgr's":        {Dir: h.Images.Own},
	} {
		t.Run(want, func(t *testing.T) {
			_, err := findDestination(t.Context(), h, "g1", q)
			wantError(t, err, want)
		})
	}
}

func TestDestinationsReportTheirFreeSpace(t *testing.T) {
	h := moveHost(t)
	startPool(t, h, cephPool)
	for _, dir := range []string{"vms", t.TempDir()} {
		if to, err := findDestination(t.Context(), h, "g1", apiv1.DiskMoveRequest{Dir: dir}); to.free == 0 || err != nil {
			t.Errorf("%s: got %d bytes and %v, want some space", dir, to.free, err)
		}
	}
}

func TestPoolOfUnknownSizeIsNotFull(t *testing.T) {
	for capacity, want := range map[uint64]uint64{0: math.MaxUint64, 1 << 30: 0} {
		if got := freeSpace(&libvirt.StoragePoolInfo{Capacity: capacity}); got != want {
			t.Errorf("a capacity of %d: got %d free bytes, want %d", capacity, got, want)
		}
	}
}

func TestUnusedPathSkipsExistingAndChosenNames(t *testing.T) {
	dir, chosen := t.TempDir(), map[string]bool{}
	writeImage(t, dir+"/data.raw")
	for _, want := range []string{"/data-2.raw", "/data-3.raw"} {
		if got := unusedPath(dir, "data.raw", chosen); got != dir+want {
			t.Errorf("got %s, want %s", got, dir+want)
		}
	}
}

func TestDestinationMustBeAbsoluteAndNoDirectoryOfCopies(t *testing.T) {
	copies := t.TempDir() + "/g1" + storage.PoolSuffix
	must(t, os.Mkdir(copies, 0o700))
	for dir, want := range map[string]string{"./": "there is no directory", copies: "choose its parent"} {
		_, err := checkDestination(dir, "/own", "g1")
		wantError(t, err, want)
	}
}

func TestUnavailablePoolIsNoDestination(t *testing.T) {
	h := moveHost(t)
	pool := startPool(t, h, cephPool)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := findDestination(ctx, h, "g1", apiv1.DiskMoveRequest{Dir: "vms"})
	wantError(t, err, "canceled")

	must(t, pool.Destroy())
	_, err = destination{}.withVolumesOf(pool)
	wantError(t, err, "not active")
}

func TestNamesOfNewImages(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ path, format, file, volume string }{
		{"/vms/web.img", "raw", "web.img", "g_1-vda"},
		{"/vms/web.vmdk", "vmdk", "g 1-vda.qcow2", "g_1-vda"},
		{"/dev/vg/web", "raw", "g 1-vda.raw", "web"},
		{"rbd://m/vms/web", "raw", "g 1-vda.raw", "g_1-vda"},
	} {
		origin := core.Origin{Path: c.path, Format: c.format}
		file, _ := chooseFile(dir, "g 1-vda", origin, map[string]bool{})
		if volume := volumeName("g 1-vda", origin); file != dir+"/"+c.file || volume != c.volume {
			t.Errorf("%s: got %s and %s, want %s and %s", c.path, file, volume, c.file, c.volume)
		}
	}
}
