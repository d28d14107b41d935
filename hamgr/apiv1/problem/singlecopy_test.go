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
		"two copies":               {spare: complete},
		"a shutdown during a sync": {recent: true, kinds: "single-copy", text: "no other host has its disks"},
		"no disks":                 {diskless: true},
		"it runs":                  {runs: true},
		"the other host reboots":   {spare: complete, down: true, reboots: true},
		"a move":                   {spare: complete, transfer: copying},
		"a failed move":            {spare: complete, transfer: failed, kinds: "seed-failed", text: "no space"},
		"no replica":               {kinds: "single-copy", text: "a failure of h1: no other host has its disks; if"},
		"a removed host":           {spare: core.Spare{Node: "h9", Complete: true}, kinds: "single-copy", text: "no other host"},
		"a stale replica":          {spare: stale, kinds: "single-copy", text: "on h2 is not up to date"},
		"the other host is down":   {spare: complete, down: true, kinds: "single-copy", text: "h2, which is unreachable"},
		"a new copy is under way":  {transfer: copying, recent: true, kinds: "single-copy", text: "being copied to h3"},
		"the new copy fails":       {transfer: failed, kinds: "single-copy", text: "no space"},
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

func TestUnusableDisksOfAGuestThatIsOff(t *testing.T) {
	type site struct {
		core.Protection
		host  core.Node
		parts []core.PartRecord
		Facts
	}
	now := time.Now()
	dead := func(x *site) { x.Down["h1"] = "unreachable" }
	replicaDown := func(x *site) { x.Down["h2"] = "unreachable" }
	deleted := func(x *site) { x.MissingImage = "/a" }
	stopping := func(x *site) { x.Spare, x.Since = core.Spare{Node: "h2", Of: now}, now }
	reboots := func(x *site) { x.host.Leaving = true }
	drained := func(x *site) { x.host.Drained = true }
	const (
		onlyReplica = "web1 is off, and would not survive a failure of h2: "
		none        = "web1 is off, and no complete copy of its disks is available: "
		hostDead    = onlyReplica + "its host h1 is unreachable; bring h1 back, or power it off and run hamgr start web1 " +
			"to boot it on h2 with no data loss"
	)
	for name, c := range map[string]struct {
		edits []func(*site)
		want  string
	}{
		"its host is dead":       {[]func(*site){dead}, hostDead},
		"a copy cannot continue": {[]func(*site){dead, func(x *site) { x.Transfer.Host = "h3" }}, hostDead},
		"its daemon restarts":    {[]func(*site){func(x *site) { x.Down["h1"] = "up, but its daemon is not running" }}, ""},
		"its host reboots":       {[]func(*site){dead, reboots}, ""},
		"its host is drained":    {[]func(*site){dead, drained}, ""},
		"a monitor drained it":   {[]func(*site){dead, drained, func(x *site) { x.host.Reported = true }}, hostDead},
		"its host stays down":    {[]func(*site){dead, reboots, func(x *site) { x.Gone = map[string]bool{"h1": true} }}, hostDead},
		"both hosts are dead": {
			[]func(*site){dead, replicaDown},
			none + "its host h1 is unreachable; its replica is on h2, which is unreachable; bring h1 back",
		},
		"its image is deleted": {
			[]func(*site){deleted}, onlyReplica + "its image /a is missing or unreadable on h1; make the image available " +
				"again, or run hamgr start web1 to boot it on h2 with no data loss",
		},
		"its only image is deleted": {
			[]func(*site){deleted, func(x *site) { x.Spare = core.Spare{} }}, none + "its image /a is missing or unreadable " +
				"on h1; no other host has its disks; make the image available again, or restore a backup",
		},
		"it was edited": {
			[]func(*site){func(x *site) { x.Edited = true }}, "web1 is off, and its latest settings are only on h1: its replica " +
				"on h2 lacks an edit of its definition, UEFI variables or TPM state; if this persists, run hamgr explain web1",
		},
		"an edit is the lesser problem": {
			[]func(*site){func(x *site) { x.Edited, x.Spare = true, core.Spare{} }},
			"web1 is off, and would not survive a failure of h1: no other host has its disks; if this persists, run hamgr explain web1",
		},
		"its storage has failed": {
			[]func(*site){func(x *site) {
				x.parts = []core.PartRecord{{Part: core.Part{Kind: core.StoragePart, Name: "/srv", Health: core.HealthFailed, Guests: []string{"web1"}}}}
			}}, onlyReplica + "the storage /srv on h1 has failed; if this persists, run hamgr explain web1",
		},
		"a clean shutdown": {[]func(*site){stopping}, "routine: web1 has shut down: its last writes are being sent to h2"},
		"nobody sends its last writes": {
			[]func(*site){stopping, dead},
			none + "its host h1 is unreachable; its replica on h2 is not up to date, or cannot be read; bring h1 back",
		},
		"nobody receives them": {
			[]func(*site){stopping, replicaDown}, "web1 is off, and would not survive a failure of h1: its replica on h2 is " +
				"not up to date, or cannot be read; if this persists, run hamgr explain web1",
		},
	} {
		x := site{host: core.Node{Name: "h1"}, Facts: Facts{Now: now, Down: map[string]string{}}}
		x.Domain, x.Primary, x.Phase, x.Disks, x.Spare = "web1", "h1", core.Off, true, core.Spare{Node: "h2", Complete: true}
		for _, edit := range c.edits {
			edit(&x)
		}
		got := ""
		s := core.State{Nodes: map[string]core.Node{"h1": x.host, "h2": {Name: "h2"}}, Parts: map[string][]core.PartRecord{"h1": x.parts}}
		for _, p := range withSingleCopy(nil, s, x.Protection, x.Facts) {
			if got = p.String(); p.Routine && p.Advisory && !p.Degrades {
				got = "routine: " + got
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
