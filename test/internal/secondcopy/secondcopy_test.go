package secondcopy

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestWatchNeedsARecentCopyOnASecondHost(t *testing.T) {
	stored := func(host string, state core.CopyState, dir string) apiv1.DiskCopy {
		return apiv1.DiskCopy{DiskCopy: core.DiskCopy{Host: host, State: state}, Dir: dir}
	}
	original, diverged := stored("h1", core.CopyUpToDate, ""), stored("h3", core.CopyOutdated, "1")
	original.Running, diverged.Diverged = true, true
	moved := stored("h2", core.CopyUpToDate, "2")
	for _, c := range []struct {
		name   string
		second apiv1.DiskCopy
		enough bool
	}{
		{"the image that it has just left", stored("h1", core.CopyOutdated, ""), true},
		{"a stale replica", stored("h3", core.CopyOutdated, "1"), true},
		{"a host that restarts", stored("h3", core.CopyUnknown, ""), true},
		{"an ancient image", stored("h3", core.CopyOutdated, ""), false},
		{"a resync in place", stored("h3", core.CopyInconsistent, "1"), false},
		{"the same host", stored("h2", core.CopyOutdated, "1"), false},
		{"another timeline", diverged, false},
	} {
		var w copyWatch
		check.Must(t, w.observe([]apiv1.DiskCopy{original, moved}))
		check.Must(t, w.observe([]apiv1.DiskCopy{moved, c.second}))
		if err := w.observe([]apiv1.DiskCopy{moved, c.second}); (err == nil) != c.enough {
			t.Errorf("%s: got %v, want it to be enough: %t", c.name, err, c.enough)
		}
	}
}
