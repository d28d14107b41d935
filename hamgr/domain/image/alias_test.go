package image

import (
	"fmt"
	"os"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/presence"
	"github.com/hamgr/hamgr/test/check"
)

// deadShare returns a directory whose server never answers, like a hard NFS mount. It is attached nowhere.
func deadShare(t *testing.T) string {
	t.Helper()
	check.NeedRoot(t)
	server, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() { unix.Close(server) })

	config, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	must(t, err)
	defer unix.Close(config)
	for key, value := range map[string]string{"fd": fmt.Sprint(server), "rootmode": "40000", "user_id": "0", "group_id": "0"} {
		must(t, unix.FsconfigSetString(config, key, value))
	}
	must(t, unix.FsconfigCreate(config))

	mount, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() { unix.Close(mount) })
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), mount)
}

func TestUnusedDeadShareLeavesNoCallBehind(t *testing.T) {
	dead, dir := deadShare(t), t.TempDir()
	link, path := t.TempDir()+"/link", dir+"/a.raw"
	must(t, os.Symlink(dir, link))
	must(t, os.WriteFile(path, nil, 0o600))

	pools := map[string]Pool{"iso": {Type: "dir", Dir: dead}, "ssd": {Type: "dir", Dir: link}}
	if got := PoolOf(t.Context(), pools, path); got != "ssd" {
		t.Errorf("got the pool %q, want ssd", got)
	}
	h := &virt.Host{Images: virt.Images{Shared: []string{dead, link}}}
	if got, err := SharedOn(t.Context(), h, path); got != link || err != nil {
		t.Errorf("got %q and %v, want %s", got, err, link)
	}
	if _, err := presence.Call(t.Context(), "the cached inode of "+dead, func() (int, error) { return 0, nil }); err != nil {
		t.Errorf("a call still waits for the share: %v", err)
	}
}

func TestOtherSharesAreNotExamined(t *testing.T) {
	dir, links := t.TempDir(), t.TempDir()
	must(t, os.Symlink("/dev/null", links+"/lv"))
	node, err := cachedInode(dir)
	must(t, err)
	own := func(point, kind string) *mountinfo.Info {
		return &mountinfo.Info{Mountpoint: point, FSType: kind, Major: int(unix.Major(node.device)), Minor: int(unix.Minor(node.device))}
	}
	other := func(point, kind string) *mountinfo.Info {
		return &mountinfo.Info{Mountpoint: point, FSType: kind, Major: 4095}
	}

	type mounts = []*mountinfo.Info
	for name, c := range map[string]struct {
		path, entry string
		mounts      mounts
		want        bool
	}{
		"no mount table":                {dir, dir, nil, true},
		"another share":                 {dir, dir, mounts{other(dir, "nfs4")}, false},
		"another share in user space":   {dir, dir, mounts{other("/", "fuse.glusterfs")}, false},
		"another local file system":     {dir, dir, mounts{other(dir, "xfs")}, true},
		"the image's share":             {dir, dir, mounts{own(dir, "nfs4")}, true},
		"a share beside it":             {dir, dir, mounts{other(dir+"2", "nfs4")}, true},
		"a share further up":            {dir, dir, mounts{own(dir, "xfs"), other("/", "nfs4")}, true},
		"a hidden share":                {dir, dir, mounts{other(dir, "autofs"), own(dir, "nfs4")}, true},
		"a local name of a device":      {"/dev/null", links, mounts{own("/elsewhere", "xfs"), other("/nas", "nfs4")}, true},
		"a name of a device on a share": {"/dev/null", links, mounts{own("/elsewhere", "nfs4")}, false},
		"a missing image":               {dir + "/missing", dir, nil, false},
	} {
		p := placeOf(t.Context(), c.path)
		p.mounts = c.mounts
		if got := p.within(t.Context(), c.entry); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
	if p := placeOf(t.Context(), dir); len(p.mounts) == 0 {
		t.Error("got no mount table")
	}
}
