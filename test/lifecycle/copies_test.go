package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestModelNoticesWrongCopies(t *testing.T) {
	stored := func(host string, role core.CopyRole, state core.CopyState, generation uint64) apiv1.DiskCopy {
		c := core.DiskCopy{Host: host, Role: role, State: state, Position: core.Position{Generation: generation}}
		return apiv1.DiskCopy{DiskCopy: c, Dir: fmt.Sprint(generation)}
	}
	running := stored("h1", core.RolePrimary, core.CopyUpToDate, 5)
	replica := stored("h2", core.RoleReplica, core.CopyUpToDate, 5)
	diverged := stored("h3", core.RolePrimary, core.CopyOutdated, 2)
	running.Running, diverged.Diverged = true, true
	for want, copies := range map[string][]apiv1.DiskCopy{
		"lacks an up-to-date":  {running, diverged},
		"is gone":              {running, replica},
		"left behind":          {running, replica, diverged, stored("h4", core.RolePrimary, core.CopyOutdated, 4)},
		"counts as newer":      {running, replica, diverged, stored("h4", core.RolePrimary, core.CopyOutdated, 9)},
		"listed as up-to-date": {running, replica, diverged, stored("h4", core.RolePrimary, core.CopyUpToDate, 4)},
	} {
		h := copyHistory{abandoned: []string{"h3:2"}}
		check.Must(t, h.observe([]apiv1.DiskCopy{running, replica, diverged}, "h1", "h2"))
		if err := h.observe(copies, "h1", "h2"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	withDetached := stored("h1", core.RolePrimary, core.CopyOutdated, 4)
	check.Must(t, new(copyHistory).observe([]apiv1.DiskCopy{withDetached, running, replica}, "h1", "h2", "h1:4"))
}
