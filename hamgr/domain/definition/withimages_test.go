package definition

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

func TestRestoredDiskKeepsItsCacheModeWhereThatWorks(t *testing.T) {
	check.NeedRoot(t)
	dir := t.TempDir()
	must(t, unix.Mount("none", dir, "ramfs", 0, ""))
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	direct, cached := t.TempDir()+"/vda", dir+"/vda"
	must(t, errors.Join(os.WriteFile(direct, nil, 0o600), os.WriteFile(cached, nil, 0o600)))

	synctest.Test(t, func(t *testing.T) { // A slow machine must not look like a slow device.
		for _, c := range []struct{ path, driver, want string }{
			{direct, `cache="none" io="native"`, "none native"},
			{direct, `cache="writeback"`, "writeback "},
			{direct, ``, " "},
			{cached, `cache="none" io="native"`, "writeback "},
			{cached, `cache="directsync"`, "writethrough "},
			{cached, `cache="unsafe"`, "unsafe "},
			{cached, ``, " "},
		} {
			text, err := WithImages(`<domain><devices><disk type="file"><driver `+c.driver+`/><source file="/a"/>`+
				`<target dev="vda"/></disk></devices></domain>`, map[string]string{"vda": c.path})
			must(t, err)
			d, err := guestxml.Parse(text)
			must(t, err)
			if got := d.Devices.Disks[0].Driver; got.Cache+" "+got.IO != c.want {
				t.Errorf("%+v: got the cache mode %q and the I/O mode %q", c, got.Cache, got.IO)
			}
		}
	})
}

func TestRestoredDiskHasTheFormatOfItsFile(t *testing.T) {
	for name, want := range map[string]string{"vda.raw": "raw", "vda.qcow2": "qcow2", "vda": "qcow2"} {
		path := t.TempDir() + "/" + name
		text, err := WithImages(`<domain><devices><disk type="file"><driver type="vmdk"/><source file="/a"/>`+
			`<target dev="vda"/></disk></devices></domain>`, map[string]string{"vda": path})
		must(t, err)
		d, err := guestxml.Parse(text)
		must(t, err)
		if disk := d.Devices.Disks[0]; disk.Driver.Type != want || disk.Source.File.File != path {
			t.Errorf("got %s, want %s as %s", text, path, want)
		}
	}
}
