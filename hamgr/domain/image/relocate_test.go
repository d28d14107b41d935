package image

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func moveHost(t *testing.T) *virt.Host {
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	t.Cleanup(func() { h.Close() })
	h.Images.Own = t.TempDir()
	return h
}

// startGuest starts the guest "mover" with the given disks, and returns it.
func startGuest(t *testing.T, h *virt.Host, disks string) (d *libvirt.Domain) {
	t.Helper()
	must(t, h.WithConnection(t.Context(), "start a guest", func(c *libvirt.Connect) (err error) {
		d, err = c.DomainDefineXML(`<domain type='test'><name>mover</name><memory>1024</memory>
			<os><type>hvm</type></os><devices>` + disks + `</devices></domain>`)
		return err
	}))
	t.Cleanup(func() {
		_ = d.Destroy() // The test may have stopped it.
		must(t, errors.Join(d.Undefine(), d.Free()))
	})
	must(t, d.Create())
	return d
}

func fileDisk(target, path string) string {
	return fmt.Sprintf(`<disk type='file'><source file='%s'/><target dev='%s'/></disk>`, path, target)
}

func writeImage(t *testing.T, path string) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte("data"), 0o600))
	return path
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

// Two hosts move a guest each to one share. Both guests have a second disk called data.qcow2.
func TestFailedMoveKeepsAnotherGuestsImage(t *testing.T) {
	h, share := moveHost(t), t.TempDir()
	ours, format := chooseFile(share, "web1-vdb", core.Origin{Path: "/vms/web1/data.qcow2", Format: "qcow2"}, map[string]bool{})
	theirs, _ := chooseFile(share, "web2-vdb", core.Origin{Path: "/vms/web2/data.qcow2", Format: "qcow2"}, map[string]bool{})
	must(t, os.WriteFile(theirs, []byte("the only copy of web2's disk"), 0o600)) // web1's first disk is still being copied.
	if Relocate(t.Context(), h, "test", apiv1.MovedDisk{Target: "vdb", To: ours, Format: format}, nil) == nil {
		t.Fatal("the test driver has copied a disk")
	}
	if _, err := os.Stat(theirs); err != nil {
		t.Errorf("the failed move has deleted a file that it did not create: %v", err)
	}
}

// The destination stalls, so that both the poll and the abort time out, and the job continues. If its destination were
// deleted, the repeated command would switch to the deleted file, and remove the old image.
func TestStalledMoveKeepsOneImage(t *testing.T) {
	d := domainFromXML(t, `<devices><disk type='file'><source file='/old.raw'/><target dev='vda'/>
		<mirror type='file' job='copy'><format type='raw'/><source file='/nas/new.raw'/></mirror></disk></devices>`)
	if used := referencedPaths(d); !slices.Contains(used, "/nas/new.raw") {
		t.Errorf("got %q as used, want the destination of the running copy too", used)
	}

	h := moveHost(t)
	dir := h.Images.Own + "/g1.u/3"
	must(t, errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/vda.raw", []byte("data"), 0o600)))
	RemoveRelocated(t.Context(), h, apiv1.MovedDisk{Target: "vda", From: dir + "/vda.raw", To: t.TempDir() + "/deleted.raw"})
	if _, err := os.Stat(dir + "/vda.raw"); err != nil {
		t.Errorf("the old image was removed, although the new one does not exist: %v", err)
	}
}

// countRefreshes returns how often do has refreshed a pool. It stops the pool, whose event then follows all others.
func countRefreshes(t *testing.T, name string, do func()) int32 {
	t.Helper()
	conn, err := libvirt.NewConnect("test:///default")
	must(t, err)
	defer conn.Close()
	pool, err := conn.LookupStoragePoolByName(name)
	must(t, err)
	defer pool.Free()

	var refreshes atomic.Int32
	onRefresh, err := conn.StoragePoolEventRefreshRegister(pool, func(*libvirt.Connect, *libvirt.StoragePool) {
		refreshes.Add(1)
	})
	must(t, err)
	defer conn.StoragePoolEventDeregister(onRefresh)

	stopped := make(chan struct{})
	onStop, err := conn.StoragePoolEventLifecycleRegister(pool,
		func(_ *libvirt.Connect, _ *libvirt.StoragePool, e *libvirt.StoragePoolEventLifecycle) {
			if e.Event == libvirt.STORAGE_POOL_EVENT_STOPPED {
				close(stopped)
			}
		})
	must(t, err)
	defer conn.StoragePoolEventDeregister(onStop)

	do()
	must(t, pool.Destroy())
	check.Receive(t, stopped, "the event of the stopped pool")
	return refreshes.Load()
}

func TestMoveRefreshesOnlyAPoolOfFiles(t *testing.T) {
	for name, c := range map[string]struct {
		xml  string
		move apiv1.MovedDisk
		want int32
	}{
		"a file": {
			xml:  `<pool type='dir'><name>ssd</name><target><path>/ssd</path></target></pool>`,
			move: apiv1.MovedDisk{Pool: "ssd", To: "/ssd/a.raw"}, want: 1,
		},
		"a volume": {xml: logicalPool, move: apiv1.MovedDisk{Pool: "vg", To: "/dev/vg/a"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := moveHost(t)
			startPool(t, h, c.xml)
			got := countRefreshes(t, c.move.Pool, func() {
				wantError(t, Relocate(t.Context(), h, "none", c.move, nil), virt.ErrNoDomain.Error())
			})
			if got != c.want {
				t.Errorf("got %d refreshes, want %d", got, c.want)
			}
		})
	}
}
