package storageid

import (
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestMountOf(t *testing.T) {
	table := []*mountinfo.Info{
		{Mountpoint: "/nas/vm", Source: "inner"}, {Mountpoint: "/", Source: "root"},
		{Mountpoint: "/nas", Source: "hidden"}, {Mountpoint: "/nas", Source: "share"},
	}
	for path, want := range map[string]string{
		"/": "root", "/nas2": "root", "/nas": "share", "/nas/": "share", "/nas/vm2": "share", "/nas/vm/a": "inner",
	} {
		if got := MountOf(table, path); got == nil || got.Source != want {
			t.Errorf("%s: got %+v, want %s", path, got, want)
		}
	}
	if got := MountOf(table[:1], "/var"); got != nil {
		t.Errorf("got %+v for a path outside all mounts, want nil", got)
	}
}

func TestListsOfFileSystemsDiffer(t *testing.T) {
	type traits struct{ sharesFaults, needsServer bool }
	for kind, want := range map[string]traits{
		"xfs":            {},
		"gfs2":           {sharesFaults: true},
		"autofs":         {needsServer: true},
		"fuse.mergerfs":  {needsServer: true},
		"fuse.glusterfs": {sharesFaults: true, needsServer: true},
		"nfs4":           {sharesFaults: true, needsServer: true},
	} {
		m := &mountinfo.Info{FSType: kind}
		if got := (traits{SharesFaults(m), NeedsServer(m)}); got != want {
			t.Errorf("%s: got %+v, want %+v", kind, got, want)
		}
	}
}
