package image

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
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
	if _, err := storageid.Call(t.Context(), "the cached inode of "+dead, func() (int, error) { return 0, nil }); err != nil {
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

func TestLinkToAFileDoesNotPutItInTheDirectory(t *testing.T) {
	path, links := newFile(t, t.TempDir()+"/a.raw"), t.TempDir()
	must(t, os.Symlink(path, links+"/a.raw"))
	if placeOf(t.Context(), path).within(t.Context(), links) {
		t.Errorf("got %s within %s, want that only for a device", path, links)
	}
}

func TestSearchForAnAliasExaminesOnlyWhatItNeeds(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		dir := t.TempDir()
		for name, c := range map[string]struct {
			path   string
			shared []string
		}{
			"a missing image":   {path: dir + "/missing", shared: []string{t.TempDir()}},
			"no shared storage": {path: newFile(t, dir+"/a.raw")},
		} {
			h := &virt.Host{Images: virt.Images{Shared: c.shared}}
			if got := calls.pathsOf(t, "statx", func() { sharedByAlias(t.Context(), h, c.path) }); len(got) > 0 {
				t.Errorf("%s: got an examination of %q, want none", name, got)
			}
		}
	})
}

func TestDirectoryThatCannotBeExaminedContainsNothing(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		links := t.TempDir()
		must(t, os.Symlink("/dev/null", links+"/lv"))
		calls.failing(t, inject.Call{Name: "statx", Path: links}, func() {
			if placeOf(t.Context(), "/dev/null").within(t.Context(), links) {
				t.Errorf("got the device within %s, want no match after an I/O error", links)
			}
		})
	})
}

func TestLineageOmitsADirectoryThatCannotBeExamined(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		path := newFile(t, realTempDir(t)+"/a.raw")
		want := slices.Delete(placeOf(t.Context(), path).lineage, 1, 2)
		calls.failing(t, inject.Call{Name: "statx", Path: filepath.Dir(path)}, func() {
			if got := placeOf(t.Context(), path).lineage; !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	})
}
