package agent

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

func TestGrowthOfOverlaysCounts(t *testing.T) {
	const mib = 1 << 20
	a, s := newAgent(t), core.State{Protections: map[string]core.Protection{}}
	a.node.DiskDir = t.TempDir()
	for name, c := range map[string]struct {
		owner core.Owner
		size  uint64
	}{
		"doubles": {core.Owner{Primary: "h1"}, 100 * mib},
		"fills":   {core.Owner{Backup: "h1"}, 3 * mib},
		"full":    {core.Owner{Backup: "h1"}, mib},
		"renewed": {core.Owner{Primary: "h1"}, 100 * mib},
		"left":    {core.Owner{Primary: "h2", Backup: "h3"}, 100 * mib},
	} {
		s.Protections[name] = core.Protection{Order: core.Order{UUID: "u"}, Owner: c.owner}
		path, data := filepath.Join(a.node.DiskDir, name+".u", "1", storage.OwnOverlayName("vda")), bytes.Repeat([]byte{1}, 2*mib)
		copy(data, qcow2.Header{Size: c.size}.Bytes())
		check.Must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)))
	}
	s.Protections["renewed"] = core.Protection{Order: core.Order{UUID: "another"}, Owner: core.Owner{Primary: "h1"}}
	accounts, err := a.countOverlays(t.Context(), s)
	on := storage.FileSystemOf(a.node.DiskDir)
	space := accounts[on]
	if space.growth != 3*mib || !slices.Equal(space.guests, []string{"doubles", "fills"}) || err != nil {
		t.Fatalf("got %+v and %v, want a growth of 3 MiB for two guests", accounts, err)
	}
	if problem := accounts.problem("h1"); problem != "" || accounts.isShortFor("fills") {
		t.Errorf("got the problem %q, want enough space", problem)
	}

	list := []core.Pool{{FileSystem: uint64(on), Free: 5 * mib}, {FileSystem: uint64(on), Free: mib}, {Free: mib}}
	if accounts.deductFrom(list); list[0].Free != 2*mib || list[1].Free != 0 || list[2].Free != mib {
		t.Errorf("got the pools %+v, want 2, 0 and 1 MiB free", list)
	}

	space.free = 3*mib - 1
	accounts[on] = space
	const want = "doubles, fills are running out of space in "
	if got := accounts.problem("h1"); !strings.Contains(got, want+a.node.DiskDir) || !accounts.isShortFor("fills") || accounts.isShortFor("full") {
		t.Errorf("got the problem %q, want %q, and only those guests to be short", got, want)
	}
}

func TestShortageInAPoolIsReportedOnceAndWithdrawn(t *testing.T) {
	const mib = 1 << 20
	check.NeedRoot(t)
	a, pool := readyAgent(t, &virt.Host{Images: virt.Images{Own: t.TempDir()}}), t.TempDir()
	check.Must(t, unix.Mount("none", pool, "tmpfs", 0, "size=3m"))
	t.Cleanup(func() { check.Must(t, unix.Unmount(pool, unix.MNT_DETACH)) })
	a.node.DiskDir = a.node.Libvirt.Images.Own
	a.told.Protections = map[string]core.Protection{"web1": {Order: core.Order{UUID: "u"}, Owner: core.Owner{Backup: "h1"}}}
	link := filepath.Join(a.node.DiskDir, "web1.u", "1", storage.OwnOverlayName("vda"))
	path, data := filepath.Join(pool, "web1"+storage.PoolSuffix, filepath.Base(link)), bytes.Repeat([]byte{1}, 2*mib)
	copy(data, qcow2.Header{Size: 100 * mib}.Bytes())
	check.Must(t, errors.Join(os.MkdirAll(filepath.Dir(link), 0o700), os.Mkdir(filepath.Dir(path), 0o700),
		os.WriteFile(path, data, 0o600), os.Symlink(path, link)))

	watch := func(meanwhile func()) {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), mergeEvery*9/2)
			defer cancel()
			time.AfterFunc(mergeEvery*5/2, meanwhile)
			a.mergeOverlays(ctx)
			a.work.Wait()
		})
	}
	if a.overlayAccounts().isShortFor("web1") {
		t.Error("got a shortage before the first count")
	}
	if watch(func() {}); !a.overlayAccounts().isShortFor("web1") {
		t.Errorf("got %+v without reports, want a shortage", a.overlayAccounts())
	}

	var reports []string
	a.node.ReportProblem = func(_, problem string) { reports = append(reports, problem) }
	watch(func() { check.Must(t, os.Remove(link)) })
	if len(reports) != 2 || !strings.Contains(reports[0], "space in "+pool+",") || reports[1] != "" {
		t.Errorf("got the reports %q, want one about %s, and its end", reports, pool)
	}
}
