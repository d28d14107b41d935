package image

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

func TestDisksAreRecognizedUnderOtherTargets(t *testing.T) {
	dir := t.TempDir()
	for i, name := range []string{"old", "a", "b"} {
		check.Must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		check.Must(t, os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Now().Add(time.Duration(i)*time.Hour)))
	}
	images := func(text string) map[string]Image {
		all := map[string]Image{}
		for disk := range strings.FieldsSeq(text) {
			target, name, _ := strings.Cut(disk, "=")
			all[target] = Image{Path: filepath.Join(dir, name)}
		}
		return all
	}

	for disks, wantProblem := range map[string]bool{
		"sda=b sdb=a": false, "sdb=a": false, "sda=b": false, "sda=b sdb=a sdc=old": false,
		"sda=old sdb=b": true, "sda=old sdb=a": true, "sda=old sdb=b sdc=a": true, "sdb=a sdc=old": true,
	} {
		for _, run := range []string{"", "next"} {
			c := comparison{record: diskRecord{Disks: images("sda=a sdb=b"), Run: "first"}, defined: images(disks)}
			if c.run.ID = run; run != "" {
				c.running = c.defined
			}
			var report apiv1.GuestDisks
			if c.evaluate(&report); (report.Problem() != "") != wantProblem || report.Replaced {
				t.Errorf("%s, run %q: got %+v, want a problem: %v", disks, run, report, wantProblem)
			}
		}
	}
}

func TestUnreadableDiskIsNotWhole(t *testing.T) {
	for path, want := range map[string]bool{"/dev/null": true, "rbd:pool/image": true, "/dev/null/disk": false} {
		images := map[string]Image{"vda": {Path: path}}
		var report apiv1.GuestDisks
		comparison{record: diskRecord{Disks: images}, defined: images}.evaluate(&report)
		if report.Whole() != want {
			t.Errorf("got %+v, want whole: %v", report, want)
		}
	}
}

const cephA, cephB = "rbd://m1,m2/vms/a", "rbd://m1,m2/vms/b"

func onVDA(path string) map[string]Image { return map[string]Image{"vda": {Path: path, Format: "raw"}} }

// newFile creates an empty file, and the directories above it.
func newFile(t *testing.T, path string) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, nil, 0o600))
	return path
}

// A guest is off, and a tool has redefined it with its original image. One check runs before the pool is mounted.
func TestLateMountKeepsTheNewestDisk(t *testing.T) {
	for name, late := range map[string]bool{"control": false, "late": true} {
		t.Run(name, func(t *testing.T) {
			diskDir, pool := t.TempDir(), t.TempDir()+"/ssd"
			original, data, link := pool+"/g1.qcow2", pool+"/g1.hamgr/vda.X.raw", diskDir+"/g1.u/3/vda.raw"
			must(t, errors.Join(os.MkdirAll(pool+"/g1.hamgr", 0o700), os.MkdirAll(diskDir+"/g1.u/3", 0o700)))
			must(t, errors.Join(os.WriteFile(original, nil, 0o600), os.WriteFile(data, nil, 0o600), os.Symlink(data, link)))
			must(t, os.Chtimes(data, time.Time{}, time.Now().Add(time.Hour)))
			c := comparison{
				record:  diskRecord{Disks: map[string]Image{"vda": {Path: link}}, Run: "first", Generation: 4},
				defined: map[string]Image{"vda": {Path: original}}, diskDir: diskDir,
			}
			if late {
				must(t, os.Rename(pool, pool+".away"))
				c.record = c.evaluate(new(apiv1.GuestDisks))
				must(t, os.Rename(pool+".away", pool))
			}
			var report apiv1.GuestDisks
			if c.evaluate(&report); report.Problem() == "" {
				t.Errorf("got no warning, and %s as the newest disk", report.Disks[0].Newest)
			}
		})
	}
}

func TestNetworkDisksAreCompared(t *testing.T) {
	diskDir := t.TempDir()
	own, later := newFile(t, diskDir+"/g1.u/3/vda.raw"), newFile(t, diskDir+"/g1.u/9/vda.raw")
	users, deleted := newFile(t, t.TempDir()+"/new.raw"), diskDir+"/g1.u/1/vda.raw"
	detached := newFile(t, diskDir+"/g1.u/2/vda.raw")
	must(t, storage.Record(filepath.Dir(detached), "vda.raw"))
	must(t, storage.SetDetached(detached, true))

	type verdict struct{ accepted, replaced bool }
	refused, same, adopted := verdict{}, verdict{accepted: true}, verdict{true, true}
	for name, c := range map[string]struct {
		newest, next string
		oldRelease   bool
		want         verdict
	}{
		"the original image":                {own, cephA, false, refused},
		"a volume of a network pool":        {own, "san/unit:0:0:1", false, refused},
		"another image":                     {cephB, cephA, false, refused},
		"another cluster":                   {cephA, "rbd://m3/vms/a", false, refused},
		"other monitors":                    {cephA, "rbd://m2,m3/vms/a", false, same},
		"the abandoned copy":                {cephA, own, false, refused},
		"a file that cannot be compared":    {cephA, users, false, refused},
		"a file after a volume":             {"san/unit:0:0:1", users, false, refused},
		"a later replica":                   {cephA, later, false, same},
		"the newest file was deleted":       {deleted, cephA, false, refused},
		"old record":                        {own, cephA, true, refused},
		"old record of a user's file":       {users, cephA, true, refused},
		"old record of a detached file":     {detached, cephA, true, adopted},
		"old record of a deleted file":      {deleted, cephA, true, adopted},
		"old record, and an image is older": {detached, own + ".missing", true, refused},
	} {
		for state, run := range map[string]string{"off": "", "started": "second"} {
			t.Run(name+", "+state, func(t *testing.T) {
				l := comparison{
					record:  diskRecord{Disks: onVDA(c.newest), Run: "first", Generation: 4, AllKinds: !c.oldRelease},
					defined: onVDA(c.next), run: virt.Run{ID: run}, diskDir: diskDir,
				}
				if run != "" {
					l.running = l.defined
				}
				var report apiv1.GuestDisks
				updated := l.evaluate(&report)
				if got := (verdict{report.Problem() == "", report.Replaced}); got != c.want {
					t.Errorf("got %+v (%s), want %+v", got, report.Problem(), c.want)
				}
				if got := updated.Disks["vda"].Path; !c.want.accepted && (got != c.newest || report.RunsOlder() != (run != "")) {
					t.Errorf("got %s as the newest disk and %+v, want %s", got, report, c.newest)
				}
			})
		}
	}
}

func TestBlockCopyChangesTheNewestDisk(t *testing.T) {
	c := comparison{
		record: diskRecord{Disks: onVDA("/old.raw"), Run: "first"}, run: virt.Run{ID: "first"},
		running: onVDA(cephA), defined: onVDA(cephA), sources: map[string]string{cephA: "<disk/>", cephB: "unused"},
	}
	var report apiv1.GuestDisks
	got := c.evaluate(&report)
	if got.Disks["vda"].Path != cephA || !got.AllKinds || len(got.Sources) != 1 || !report.Whole() {
		t.Errorf("got %+v and %+v, want %s as the newest disk", got, report, cephA)
	}
}

func TestUnrecordedNetworkDiskIsAdoptedUnlessThereAreCopies(t *testing.T) {
	for _, c := range []struct {
		path               string
		noCopies, replaced bool
	}{{cephA, true, false}, {cephA, false, true}, {"/dev/null", true, true}} {
		l := comparison{defined: onVDA(c.path), last: LastRun{Host: "h1"}, thisHost: "h1", noCopies: c.noCopies}
		if got := l.evaluate(new(apiv1.GuestDisks)); got.Replaced != c.replaced {
			t.Errorf("%+v: got the record %+v, want replaced = %v", c, got, c.replaced)
		}
	}
}

func TestOlderImagesStayOutdated(t *testing.T) {
	dir := t.TempDir()
	newest, other := newFile(t, dir+"/newest.raw"), newFile(t, dir+"/other.raw")
	must(t, os.Chtimes(newest, time.Time{}, time.Unix(1, 0)))
	must(t, os.Symlink(newest, dir+"/link"))
	c := comparison{record: diskRecord{AllKinds: true}, diskDir: "/own", run: virt.Run{ID: "first"}}
	for path, want := range map[string]freshness{other: writtenLater, dir + "/link": upToDate, dir + "/missing": outdated} {
		if got := c.freshness(newest, path, time.Time{}); got != want {
			t.Errorf("%s: got %d, want %d", path, got, want)
		}
	}

	c.record.Older = []string{other}
	if got := c.freshness(newest, other, time.Time{}); got != outdated {
		t.Errorf("got %d for an image that was rolled back to, want %d", got, outdated)
	}
}

func TestDefinitionThatMissedABlockCopyIsReported(t *testing.T) {
	c := comparison{
		record: diskRecord{Disks: onVDA(cephB), Run: "first", AllKinds: true}, run: virt.Run{ID: "first"},
		running: onVDA(cephA), defined: onVDA(cephB),
	}
	var report apiv1.GuestDisks
	c.evaluate(&report)
	if got := report.Disks[0].Defined; got != cephB {
		t.Errorf("got %q as the outdated image in the definition, want %s", got, cephB)
	}
}

func TestReplacementIsRememberedAcrossARestart(t *testing.T) {
	c := comparison{
		record: diskRecord{Disks: onVDA(cephA), Run: "first", Replaced: true}, run: virt.Run{ID: "second"},
		running: onVDA(cephA), defined: onVDA(cephA),
	}
	if got := c.evaluate(new(apiv1.GuestDisks)); !got.Replaced {
		t.Errorf("got %+v, want the disks still marked as replaced", got)
	}
}

func TestReportSaysWhenTheNewestFileWasWritten(t *testing.T) {
	path, want := newFile(t, t.TempDir()+"/a.raw"), time.Unix(1_000_000, 0)
	must(t, os.Chtimes(path, time.Time{}, want))
	var report apiv1.GuestDisks
	afterRun(t, t.TempDir(), path).evaluate(&report)
	if got := report.Disks[0].Written; !got.Equal(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
