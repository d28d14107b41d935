package storage

import (
	"errors"
	"os"
	"testing"

	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestBlockNeverReusesAFile(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, errors.Join(os.WriteFile(dir+"/other", []byte("other"), 0o600), os.Link(dir+"/other", dir+"/block-0")))
	r, err := OpenReplica(dir, Identity{Domain: "g1"}, wire.Layout{Blocks: []wire.Block{{Name: "vga", Size: wire.PageSize}}}, nil)
	check.Must(t, err)
	check.Must(t, r.Discard())

	if data, err := os.ReadFile(dir + "/other"); err != nil || string(data) != "other" {
		t.Errorf("got %d bytes (%v), want the file unchanged", len(data), err)
	}
}

func TestImageInAPoolIsNotReachedThroughAPlantedLink(t *testing.T) {
	check.NeedRoot(t)
	dir, pool, disk := t.TempDir(), t.TempDir()+"/g1"+PoolSuffix, wire.Disk{Target: "vda", Size: 1 << 20}
	f, err := newDiskFile(dir+"/vda.raw", pool, disk)
	check.Must(t, err)
	check.Must(t, f.Close())

	moved := t.TempDir() + "/moved"
	check.Must(t, errors.Join(os.Rename(pool, moved), os.Symlink(moved, pool), os.Lchown(pool, 65534, 65534)))
	_, opened := openDiskFile(dir+"/vda.raw", disk)
	_, created := newDiskFile(dir+"/vdb.raw", pool, disk)
	if !errors.Is(opened, safepath.ErrPlanted) || !errors.Is(created, safepath.ErrPlanted) {
		t.Errorf("got %v and %v, want ErrPlanted", opened, created)
	}
}

// An administrator's chown -R of disk_dir also changes the owner of the links into pools.
func TestCopyInAPoolWorksAfterDiskDirWasGivenToQEMU(t *testing.T) {
	check.NeedRoot(t)
	l := newLife(t, (*life).protect)
	check.Must(t, os.Lchown(l.Path(0), 65534, 65534))

	if view, err := l.View(); err != nil {
		t.Errorf("got %v, want a view", err)
	} else {
		view.Close()
	}
	check.Must(t, l.Close())
	if err := l.syncFiles(); err != nil {
		t.Errorf("got %v, want the closed images flushed", err)
	}
	l.wantBootable()
}

func TestLinkOutOfAPoolsDirectoryIsNoImage(t *testing.T) {
	link := t.TempDir() + "/vda.raw"
	check.Must(t, os.Symlink("/pool/g1"+PoolSuffix+"/..", link))
	if got := DataOf(link); got != link {
		t.Errorf("got %s, want the link itself", got)
	}
}
