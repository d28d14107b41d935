package problem

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestSingleCopy(t *testing.T) {
	now := time.Now()
	complete, stale := core.Spare{Node: "h2", Complete: true}, core.Spare{Node: "h2"}
	copying, failed := core.Transfer{Host: "h3"}, core.Transfer{Host: "h3", Problem: "no space"}
	for name, c := range map[string]struct {
		spare                                 core.Spare
		transfer                              core.Transfer
		recent, diskless, runs, down, reboots bool
		kinds, text                           string
	}{
		"two copies":              {spare: complete},
		"a clean shutdown":        {spare: stale, recent: true},
		"no disks":                {diskless: true},
		"it runs":                 {runs: true},
		"the other host reboots":  {spare: complete, down: true, reboots: true},
		"a move":                  {spare: complete, transfer: copying},
		"a failed move":           {spare: complete, transfer: failed, kinds: "seed-failed", text: "no space"},
		"no replica":              {kinds: "single-copy", text: "a failure of h1: no other host has its disks; if"},
		"a removed host":          {spare: core.Spare{Node: "h9", Complete: true}, kinds: "single-copy", text: "no other host"},
		"a stale replica":         {spare: stale, kinds: "single-copy", text: "on h2 is not up to date"},
		"the other host is down":  {spare: complete, down: true, kinds: "single-copy", text: "h2, which is unreachable"},
		"a new copy is under way": {transfer: copying, recent: true, kinds: "single-copy", text: "being copied to h3"},
		"the new copy fails":      {transfer: failed, kinds: "single-copy", text: "no space"},
	} {
		var p core.Protection
		p.Domain, p.Primary, p.Phase, p.Disks, p.Spare, p.Transfer = "web1", "h1", core.Off, !c.diskless, c.spare, c.transfer
		if c.recent {
			p.Since = now
		}
		if c.runs {
			p.Phase = core.Protected
		}
		s := core.State{
			Nodes:       map[string]core.Node{"h1": {Name: "h1"}, "h2": {Name: "h2", Leaving: c.reboots}, "h3": {Name: "h3"}},
			Protections: map[string]core.Protection{"web1": p},
		}
		f := Facts{Now: now}
		if c.down {
			f.Down = map[string]string{"h2": "unreachable"}
		}

		var kinds, text string
		for _, found := range OfCluster(s, f) {
			if found.Guest == "web1" {
				kinds, text = kinds+string(found.Kind), fmt.Sprint(found)
			}
		}
		if kinds != c.kinds || !strings.Contains(text, c.text) {
			t.Errorf("%s: got %q with %q, want %q with %q", name, kinds, text, c.kinds, c.text)
		}
	}
}

func TestSingleCopyNamesNoCopyThatIsNotUnderWay(t *testing.T) {
	var p core.Protection
	p.Domain, p.Primary, p.Phase, p.Disks = "web1", "h1", core.Off, true
	list := withSingleCopy([]Problem{{Kind: StartFailed}}, core.State{}, p, Facts{Now: time.Now()})
	if len(list) != 2 || list[0].Kind != StartFailed || list[1].Cause != "no other host has its disks" {
		t.Errorf("got %+v, want the other problem, and only the missing replica as the cause", list)
	}
}
