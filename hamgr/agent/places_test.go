package agent

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// backupOfWeb1 returns a cluster in which h1 has the replica of web1.
func backupOfWeb1() *clustertest.Stub {
	p := core.Protection{Owner: core.Owner{Backup: "h1", Generation: 1}}
	return &clustertest.Stub{Current: core.State{Protections: map[string]core.Protection{"web1": p}}}
}

func TestOnlyAReplicaInItsPoolUsesThePageCache(t *testing.T) {
	check.NeedRoot(t)
	a, pool := newBench(t).a, t.TempDir()
	a.node.Cluster, a.node.DiskDir = backupOfWeb1(), a.node.Libvirt.Images.Own
	close(a.ready)
	check.Must(t, errors.Join(os.Chmod(filepath.Dir(pool), 0o711), unix.Mount("none", pool, "ramfs", 0, "mode=755")))
	t.Cleanup(func() { check.Must(t, unix.Unmount(pool, unix.MNT_DETACH)) })
	check.Must(t, a.node.Libvirt.WithConnection(t.Context(), "create a pool", func(c *libvirt.Connect) error {
		p, err := c.StoragePoolCreateXML("<pool type='dir'><name>union</name><target><path>"+pool+"</path></target></pool>", 0)
		if err == nil {
			t.Cleanup(func() { _ = p.Destroy() })
		}
		return err
	}))

	disks := []apiv1.Disk{{Target: "vda", Pool: "union"}, {Target: "vdb", Pool: "union"}}
	got, err := a.Places(t.Context(), "web1", oldUUID, disks)
	if err != nil || !got[0].PageCache || !got[1].PageCache {
		t.Fatalf("got %+v (%v), want the page cache for a new replica", got, err)
	}

	dir := a.node.Disks().CopyDir(diskstore.Guest{Name: "web1", UUID: oldUUID}, 1)
	data := got[0].Dir + "/vda.raw"
	check.Must(t, errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/vdb.raw", nil, 0o600),
		os.Mkdir(got[0].Dir, 0o700), os.WriteFile(data, nil, 0o600), os.Symlink(data, dir+"/vda.raw")))
	got, err = a.Places(t.Context(), "web1", oldUUID, disks)
	if err != nil || !got[0].PageCache || got[1].PageCache || got[1].Dir != a.node.DiskDir {
		t.Errorf("got %+v (%v), want the page cache for vda, and vdb in disk_dir without it", got, err)
	}
}
