package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

func TestSequenceIsCompleteAndReplayable(t *testing.T) {
	for seed := range uint64(20) {
		o := options{seed: seed, steps: 60, guests: 2}
		steps := o.randomSteps()
		for _, p := range procedures {
			if !slices.ContainsFunc(steps, func(s step) bool { return s.name == p.name }) {
				t.Errorf("seed %d lacks %s", seed, p.name)
			}
		}
		o.replay = strings.ReplaceAll(strings.Trim(fmt.Sprint(o.randomSteps()), "[]"), " ", ",")
		if replayed, err := o.sequence(); fmt.Sprint(replayed) != fmt.Sprint(steps) {
			t.Errorf("got %v (%v), want %v", replayed, err, steps)
		}
	}
	for _, text := range []string{"mvoe", "move:g3", "move:g1:h2", "move,", "solo:g1:backup"} {
		if steps, err := (options{steps: 1, guests: 2, replay: text}).sequence(); err == nil {
			t.Errorf("%q: got %v, want an error", text, steps)
		}
	}
}

func TestModelNoticesWrongData(t *testing.T) {
	for want, state := range map[string]server.DiskState{
		"<nil>":        {Records: 4, Boot: "a"},
		"3 records":    {Records: 3, Boot: "a"},
		"6 records":    {Records: 6, Boot: "a"},
		"1 bad blocks": {Records: 5, Boot: "a", Bad: 1},
		"rebooted":     {Records: 5, Boot: "b"},
	} {
		g := guest{content: content{records: 5}, mayLose: 1, boot: "a"}
		if err := g.observe(state); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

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
}
