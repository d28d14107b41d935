package image

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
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
