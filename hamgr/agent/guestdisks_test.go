package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/test/check"
)

func TestDefinitionIsPointedOnlyAtUsableImages(t *testing.T) {
	for name, c := range map[string]struct {
		disk            apiv1.DiskFile
		running, usable bool
	}{
		"present":                   {apiv1.DiskFile{Defined: "old"}, false, true},
		"gone":                      {apiv1.DiskFile{Defined: "old", Gone: true}, true, false},
		"gone, but not redefined":   {apiv1.DiskFile{Gone: true}, false, true},
		"unreachable":               {apiv1.DiskFile{Defined: "old", Error: "stalled"}, false, false},
		"unreachable, but in use":   {apiv1.DiskFile{Defined: "old", Error: "stalled"}, true, true},
		"unreachable, and not used": {apiv1.DiskFile{Defined: "old", Runs: "old", Error: "stalled"}, true, false},
	} {
		err := checkNewestUsable(apiv1.GuestDisks{Running: c.running, Disks: []apiv1.DiskFile{c.disk}})
		if (err == nil) != c.usable {
			t.Errorf("%s: got %v, want usable: %v", name, err, c.usable)
		}
	}
}

func fileDisk(path string) string {
	return `<disk type="file" device="disk"><driver name="qemu" type="raw"/><source file="` + path + `"/>` +
		`<target dev="vda"/></disk>`
}

func TestDefinitionIsCorrectedOnlyIfTheNewestDiskIsReachable(t *testing.T) {
	for name, broken := range map[string]bool{"present": false, "unreachable": true} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			close(b.a.ready)
			h := b.a.node.Libvirt
			b.a.node.Cluster = &clustertest.Stub{Current: core.State{
				Ended: map[string]core.Ended{"web1": {UUID: oldUUID, Primary: "h1", Generation: 3}},
			}}
			older, newest := filepath.Join(t.TempDir(), "web1.raw"), filepath.Join(h.Images.Own, "web1."+oldUUID, "3", "vda.raw")
			b.must(os.MkdirAll(filepath.Dir(newest), 0o700))
			b.must(os.WriteFile(newest, nil, 0o600))
			b.must(os.WriteFile(older, nil, 0o600))
			b.define(fileDisk(newest))
			b.must(definition.StartDefined(t.Context(), h, "web1", ""))
			b.must(errorOf(b.a.Disks(t.Context(), "web1", nil)))
			b.define(fileDisk(older))
			b.must(h.Destroy(t.Context(), "web1"))
			want := newest
			if broken {
				b.must(os.Remove(newest))
				b.must(os.Symlink(newest, newest))
				want = older
			}

			if _, err := b.a.Disks(t.Context(), "web1", &apiv1.DisksRequest{}); (err != nil) != broken {
				t.Errorf("got the error %v, want one: %v", err, broken)
			}
			info, err := h.Inspect(t.Context(), "web1")
			b.must(err)
			if got := image.FilesByTarget(info.Domain)["vda"]; got != want {
				t.Errorf("got the disk %s, want %s", got, want)
			}
		})
	}
}

// The newest image was copied to another file system without its times.
func TestUseNewestConfirmsAnUnrecognizedImage(t *testing.T) {
	for name, redefined := range map[string]bool{"same definition": false, "redefined": true} {
		t.Run(name, func(t *testing.T) {
			check.NeedRoot(t)
			b := newBench(t)
			close(b.a.ready)
			b.a.node.Cluster = &clustertest.Stub{Current: core.State{
				Ended: map[string]core.Ended{"web1": {UUID: oldUUID, Primary: "h1", Generation: 3}},
			}}
			pool := t.TempDir()
			newest := filepath.Join(pool, "web1.raw")
			b.must(os.WriteFile(newest, nil, 0o600))
			b.must(os.Chtimes(newest, time.Time{}, time.Unix(1, 0)))
			b.define(fileDisk(newest))
			b.must(errorOf(b.a.Disks(t.Context(), "web1", nil)))

			b.must(unix.Mount("none", pool, "tmpfs", 0, ""))
			t.Cleanup(func() { b.must(unix.Unmount(pool, unix.MNT_DETACH)) })
			b.must(os.WriteFile(newest, nil, 0o600))
			if redefined {
				b.define(fileDisk(filepath.Join(pool, "older.raw")))
			}

			got, err := b.a.Disks(t.Context(), "web1", &apiv1.DisksRequest{})
			b.must(err)
			if d := got.Disks[0]; d.Newest != newest || d.Defined+d.Error != "" || got.Changed != redefined {
				t.Errorf("got %+v, want %s confirmed, and a changed definition: %v", got, newest, redefined)
			}
		})
	}
}
