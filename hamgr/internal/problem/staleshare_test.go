package problem

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestStaleShare(t *testing.T) {
	now := time.Now()
	scheduled := core.BackupHistory{OverdueAfter: time.Hour, Succeeded: now}
	for name, c := range map[string]struct {
		order   core.Order
		backups core.BackupHistory
		want    bool
	}{
		"local disks":             {},
		"an overlay":              {order: core.Order{Shared: "vda (NFS)"}, want: true},
		"still on the share":      {order: core.Order{Shared: "vda (NFS)", CopyShared: true}},
		"moved off the share":     {order: core.Order{Shared: "vda (NFS)", CopyShared: true, LeftShared: true}, want: true},
		"a scheduled backup":      {order: core.Order{Shared: "vda (NFS)"}, backups: scheduled},
		"a single backup":         {core.Order{Shared: "vda (NFS)"}, core.BackupHistory{Succeeded: now}, true},
		"no backup has succeeded": {core.Order{Shared: "vda (NFS)"}, core.BackupHistory{OverdueAfter: time.Hour}, true},
		"an overdue backup":       {core.Order{Shared: "vda (NFS)"}, core.BackupHistory{OverdueAfter: 1, Succeeded: now.Add(-2)}, true},
	} {
		p := core.Protection{Order: c.order}
		p.Backups = c.backups
		got := slices.ContainsFunc(OfGuest(p, GuestFacts{}, now), func(p Problem) bool {
			return p.Kind == StaleShare && p.Advisory && !p.Missing && !p.Degrades
		})
		if got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestStaleShareAdvice(t *testing.T) {
	for image, want := range map[string]string{"/mnt/my nas/a.qcow2": "'/mnt/my nas/hamgr-backups'", "/dev/vg/a": "DIRECTORY", "": "DIRECTORY"} {
		p := core.Protection{Order: core.Order{Domain: "web1", Shared: "vdb (NFS), vdc (NFS)", Origins: map[string]core.Origin{"vdb": {Path: image}}}}
		if got := scheduleAdvice(p); !strings.Contains(got, "hamgr backup web1 "+want+" --nightly") {
			t.Errorf("got %q for %q, want the directory %s", got, image, want)
		}
	}
}
