package pools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

const mib = 1 << 20

var guest = diskstore.Guest{Name: "g1", UUID: "u"}

// host has libvirt's test driver, and disk_dir on a file system of its own.
type host struct {
	*node.Node
	t   *testing.T
	dir string
}

func newHost(t *testing.T) host {
	dir, err := os.MkdirTemp("/var/tmp", "pools")
	check.Must(t, errors.Join(err, os.Chmod(dir, 0o755)))
	t.Cleanup(func() { os.RemoveAll(dir) })
	h := host{&node.Node{Config: node.Config{Log: slog.New(slog.DiscardHandler)}}, t, dir}
	h.DiskDir = h.mount("home") + "/disks"
	h.Libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { h.Libvirt.Close() })
	h.Libvirt.Images.Own = h.DiskDir
	return h
}

// mount returns the directory of a new file system of 64 MiB.
func (h host) mount(name string) string {
	dir := filepath.Join(h.dir, name)
	mount, err := volume.ForTest(h.t, 64*mib).Mount()
	check.Must(h.t, errors.Join(err, os.Mkdir(dir, 0o755)))
	check.Must(h.t, errors.Join(volume.Attach(mount, dir), mount.Close()))
	h.t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

func (h host) addPool(name, kind, dir string) {
	source := map[string]string{"netfs": "<source><host name='nas'/><dir path='/export'/></source>"}[kind]
	xml := fmt.Sprintf("<pool type='%s'><name>%s</name>%s<target><path>%s</path></target></pool>", kind, name, source, dir)
	check.Must(h.t, h.Libvirt.WithConnectionUnbounded(func(c *libvirt.Connect) error {
		pool, err := c.StoragePoolCreateXML(xml, 0)
		if err == nil {
			h.t.Cleanup(func() { _ = pool.Destroy() })
		}
		return err
	}))
}

func TestPlace(t *testing.T) {
	h := newHost(t)
	ssd, other := h.mount("ssd"), h.mount("other")
	h.Libvirt.Images.Shared = []string{other + "/shared"}
	check.Must(t, errors.Join(os.Mkdir(ssd+"/more", 0o755), os.Mkdir(other+"/shared", 0o755),
		os.Mkdir(other+"/out", 0o755), os.Mkdir(h.DiskDir, 0o755)))
	for _, p := range [][3]string{
		{"ssd", "dir", ssd}, {"more", "dir", ssd + "/more"}, {"vg-hamgr", "dir", other}, {"nas", "netfs", "/nas"},
		{"beside", "dir", h.dir + "/home"}, {"root", "dir", "/etc"}, {"listed", "dir", other + "/shared"},
		{"out", "dir", other + "/out"}, {"out-hamgr", "dir", h.DiskDir}, {"gone", "dir", other + "/gone"},
	} {
		h.addPool(p[0], p[1], p[2])
	}
	cases := []struct {
		disk            wire.Disk
		dir, passedOver string
		warning         bool
	}{
		{disk: wire.Disk{}},
		{disk: wire.Disk{Pool: "ssd", Allocated: 30 * mib}, dir: ssd},
		{disk: wire.Disk{Pool: "more", Allocated: 30 * mib}, passedOver: "need 60 MiB", warning: true},
		{disk: wire.Disk{Pool: "more", Allocated: 5 * mib}, dir: ssd + "/more"},
		{disk: wire.Disk{Pool: "vg", Allocated: 30 * mib}, dir: other},
		{disk: wire.Disk{Pool: "ssd", Backing: &wire.Image{}}},
		{disk: wire.Disk{Pool: "beside"}, passedOver: "file system of disk_dir"},
		{disk: wire.Disk{Pool: "out"}, passedOver: "file system of disk_dir"},
		{disk: wire.Disk{Pool: "missing"}, passedOver: "no active pool", warning: true},
		{disk: wire.Disk{Pool: "gone"}, passedOver: "no such file", warning: true},
		{disk: wire.Disk{Pool: "nas"}, passedOver: "type netfs", warning: true},
		{disk: wire.Disk{Pool: "listed"}, passedOver: "shared storage", warning: true},
		{disk: wire.Disk{Pool: "root"}, passedOver: "root file system", warning: true},
	}
	var disks []wire.Disk
	for i, c := range cases {
		c.disk.Target = fmt.Sprint("vd", i)
		disks = append(disks, c.disk)
	}
	dirs := ForNewCopy(t.Context(), h.Node, guest, disks)
	places := Place(t.Context(), h.Node, guest, disks)
	if len(places) != len(disks) || len(dirs) != 3 {
		t.Fatalf("got %d places and the pools %v, want %d places and three pools", len(places), dirs, len(disks))
	}
	for i, got := range places {
		c, want := cases[i], h.DiskDir
		if c.dir != "" {
			want = c.dir + "/g1.hamgr"
		}
		reasonFits := strings.Contains(got.PassedOver, c.passedOver) && (got.PassedOver == "") == (c.passedOver == "")
		if got.Dir != want || !reasonFits || got.Warning != c.warning || cmp.Or(dirs[got.Target], h.DiskDir) != want {
			t.Errorf("got %+v and %q, want %+v", got, dirs[got.Target], c)
		}
	}
	var listed []string
	for _, p := range List(t.Context(), h.Node) {
		if listed = append(listed, p.Name); p.Free < 30*mib || p.Total < p.Free || p.Total > 64*mib {
			t.Errorf("got %+v, want an empty file system of 64 MiB", p)
		}
	}
	if want := []string{"more", "ssd", "vg-hamgr"}; !slices.Equal(listed, want) {
		t.Errorf("got the pools %v, want %v", listed, want)
	}
}

func TestPlaceNamesTheFailureOfLibvirt(t *testing.T) {
	h := newHost(t)
	h.Libvirt.Close()
	got := Place(t.Context(), h.Node, guest, []wire.Disk{{Target: "vda", Pool: "ssd"}})[0]
	if got.Dir != h.DiskDir || !got.Warning || strings.Contains(got.PassedOver, "no active pool") {
		t.Errorf("got %+v, want disk_dir and libvirt's error", got)
	}
}

func TestDescribeMissingDirectory(t *testing.T) {
	h := newHost(t)
	if got := Describe("", h.DiskDir+"/not/yet", 7); got.Total < 30*mib || got.Total > 64*mib || got.FileSystem != 7 {
		t.Errorf("got %+v, want the file system that will contain the directory", got)
	}
}

func TestForNewCopyWarnsOnlyOfUnexpectedPlaces(t *testing.T) {
	h, log := newHost(t), &strings.Builder{}
	h.Log = slog.New(slog.NewTextHandler(log, nil))
	ForNewCopy(t.Context(), h.Node, guest, []wire.Disk{{Target: "vda"}, {Target: "vdb", Pool: "missing"}})
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "disk=vdb pool=missing") {
		t.Errorf("got the log %q, want one warning about vdb", got)
	}
}

func TestName(t *testing.T) {
	h := newHost(t)
	ssd, copyDir := h.dir+"/ssd", h.Disks().CopyDir(guest, 1)
	h.addPool("ssd", "dir", ssd)
	h.addPool("inner", "dir", ssd+"/inner")
	h.addPool("nas", "netfs", "/nas")
	check.Must(t, errors.Join(os.MkdirAll(copyDir, 0o700), os.Mkdir(ssd, 0o700), os.WriteFile(ssd+"/a", nil, 0o600),
		os.Symlink(ssd, h.dir+"/alias"), storage.SetPoolNames(copyDir, []wire.Disk{{Target: "vda", Pool: "elsewhere"}})))
	origins := map[string]core.Origin{"vda": {Path: ssd + "/a"}, "vdb": {Path: ssd + "/b"}}
	for _, c := range [][3]string{
		{"vda", ssd + "/a", "ssd"}, {"vda", ssd + "/inner/a", "inner"}, {"vda", ssd + "2/a", ""}, {"vda", h.dir + "/alias/a", "ssd"},
		{"vda", "/nas/a", "nas"},
		{"vda", copyDir + "/vda.raw", "elsewhere"}, {"vdb", copyDir + "/vdb.raw", "ssd"}, {"vdc", copyDir + "/vdc.raw", ""},
	} {
		disks := []image.Disk{{Target: c[0], Image: image.Image{Path: c[1]}}}
		if Name(t.Context(), h.Libvirt, disks, origins); disks[0].Pool != c[2] {
			t.Errorf("got the pool %q for %s, want %q", disks[0].Pool, c[1], c[2])
		}
	}
}

func TestSizes(t *testing.T) {
	got := Sizes([]image.Disk{{Pool: "ssd", Allocated: 1}, {Pool: "ssd", Allocated: mib}, {}})
	if want := (map[string]uint64{"ssd": 2 * mib, "": 0}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOrphans(t *testing.T) {
	h := newHost(t)
	ssd, dir := h.mount("ssd"), h.Disks().CopyDir(guest, 1)
	list := []core.Pool{{Name: "ssd", Dir: ssd}}
	disks, err := storage.CreateDisksIn(dir, "a", []wire.Disk{{Target: "vda"}}, storage.Pools{"vda": ssd + "/g1.hamgr"})
	check.Must(t, errors.Join(err, os.WriteFile(ssd+"/own.raw", nil, 0o600), os.Symlink("gone", ssd+"/g1.hamgr/gone.raw")))
	defer disks.Close()
	if got := Orphans(h.Node, list); len(got) > 0 {
		t.Errorf("got the orphans %v, want none", got)
	}
	data := storage.DataOf(disks.Path(0))
	check.Must(t, errors.Join(os.WriteFile(data, make([]byte, mib), 0o600), os.RemoveAll(dir)))
	if got := Orphans(h.Node, list); len(got) != 1 || got[0].Dir != data || got[0].Domain != "g1" || got[0].Bytes != mib {
		t.Errorf("got the orphans %+v, want %s", got, data)
	}
	check.Must(t, os.RemoveAll(h.DiskDir))
	if got := Orphans(h.Node, list); len(got) > 0 {
		t.Errorf("got the orphans %v while disk_dir cannot be read, want none", got)
	}
}

func TestShared(t *testing.T) {
	h := &virt.Host{Images: virt.Images{Own: "/disks", Shared: []string{"/nas"}}}
	own, copied := image.Image{Path: "/srv/a"}, image.Image{Path: "/disks/g1.u/1/vda.raw"}
	for name, c := range map[string]struct {
		disk           image.Disk
		previous, want string
		left           bool
	}{
		"a local disk":          {disk: image.Disk{Image: copied}, previous: "vdaa (NFS)"},
		"still on the share":    {disk: image.Disk{Image: own, Shared: "NFS"}, previous: "vda (NFS)", want: "vda (NFS)"},
		"a copy after a move":   {disk: image.Disk{Image: copied}, previous: "vdb (SMB), vda (NFS)", want: "vda (NFS)", left: true},
		"an overlay":            {disk: image.Disk{Image: copied, Backing: &own}, previous: "vda (NFS)", want: "vda (NFS)"},
		"a new overlay":         {disk: image.Disk{Image: copied, Backing: &image.Image{Path: "/nas/a"}}, want: "vda (/nas)"},
		"moved to a local pool": {disk: image.Disk{Image: own}, previous: "vda (NFS)"},
	} {
		c.disk.Target = "vda"
		if got, left := Shared(t.Context(), h, []image.Disk{c.disk}, c.previous); got != c.want || left != c.left {
			t.Errorf("%s: got %q and %t, want %q and %t", name, got, left, c.want, c.left)
		}
	}
}

func TestOneCopiedDiskHasLeftTheShare(t *testing.T) {
	h, copied := &virt.Host{Images: virt.Images{Own: "/disks"}}, image.Image{Path: "/disks/g1.u/1/vda.raw"}
	disks := []image.Disk{{Target: "vda", Image: copied}, {Target: "vdb", Image: copied, Backing: &image.Image{}}}
	if _, left := Shared(t.Context(), h, disks, "vda (NFS), vdb (NFS)"); !left {
		t.Error("an overlay hides that another disk has left its share")
	}
}

func TestPoolThatDoesNotRespond(t *testing.T) {
	dir, disks := newHost(t).mount("ssd"), []image.Disk{{Allocated: 1}}
	ctx, cancel := context.WithCancel(t.Context())
	if err := checkSpace(ctx, dir, "", disks); err != nil {
		t.Errorf("got %v, want no error", err)
	}
	cancel()
	if err := checkSpace(ctx, dir, "", disks); err == nil || err.Error() != dir+" does not respond" {
		t.Errorf("got %v after the time limit", err)
	}
}
