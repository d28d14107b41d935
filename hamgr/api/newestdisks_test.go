package api

import (
	"maps"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestRenamedGuestContinuesItsHistory(t *testing.T) {
	const same, fresh = 3, 10
	origins := map[string]core.Origin{"vda": {Path: "/images/web.qcow2", Format: "qcow2"}}
	for name, c := range map[string]struct {
		change func(*core.Ended, *apiv1.DiskFile)
		want   uint64
	}{
		"on its copy":          {func(*core.Ended, *apiv1.DiskFile) {}, same},
		"on an unproven image": {func(_ *core.Ended, d *apiv1.DiskFile) { d.Own = false }, fresh},
		"without its disk":     {func(_ *core.Ended, d *apiv1.DiskFile) { d.Gone = true }, fresh},
		"on another host":      {func(e *core.Ended, _ *apiv1.DiskFile) { e.Primary = "h3" }, fresh},
		"after it was lost":    {func(e *core.Ended, _ *apiv1.DiskFile) { e.Lost = true }, fresh},
		"after a rollback":     {func(e *core.Ended, _ *apiv1.DiskFile) { e.OlderDisks = "vda" }, fresh},
	} {
		last := core.Ended{UUID: "u", Primary: "h2", Generation: 9, DisksSince: same, Origins: origins}
		disk := apiv1.DiskFile{Target: "vda", Own: true}
		c.change(&last, &disk)
		st := core.State{GenerationFloor: 9, Ended: map[string]core.Ended{
			"web": last, "shop": {UUID: "u", Primary: "h2", Generation: 2, DisksSince: 1},
		}}
		p := core.Protection{Order: core.Order{Domain: "shop", UUID: "u"}, Owner: core.Owner{Primary: "h2"}}
		continueHistory(st, &p, apiv1.GuestDisks{Disks: []apiv1.DiskFile{disk}})
		if p.DisksSince != c.want || !maps.Equal(p.Origins, origins) {
			t.Errorf("%s: got timeline %d and %v, want %d and the origins", name, p.DisksSince, p.Origins, c.want)
		}
	}
}

func TestOnlyARenamedGuestInheritsOrigins(t *testing.T) {
	earlier, present := core.Origin{Path: "/earlier"}, core.Origin{Path: "/present"}
	last := core.Ended{UUID: "u", DisksSince: 3, Origins: map[string]core.Origin{"vda": earlier, "vdb": earlier}}
	st := core.State{GenerationFloor: 9, Ended: map[string]core.Ended{"web": last}}
	for name, c := range map[string]struct {
		domain   string
		origins  map[string]core.Origin
		timeline uint64
	}{
		"renamed":       {"shop", map[string]core.Origin{"vda": present, "vdb": earlier}, 10},
		"the same name": {"web", map[string]core.Origin{"vda": present}, 3},
	} {
		p := core.Protection{Order: core.Order{Domain: c.domain, UUID: "u"}}
		p.Origins = map[string]core.Origin{"vda": present}
		continueHistory(st, &p, apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda"}}})
		if p.DisksSince != c.timeline || !maps.Equal(p.Origins, c.origins) {
			t.Errorf("%s: got timeline %d and %v, want %d and %v", name, p.DisksSince, p.Origins, c.timeline, c.origins)
		}
	}

	p := core.Protection{Order: core.Order{Domain: "shop", UUID: "new"}}
	if continueHistory(st, &p, apiv1.GuestDisks{}); p.Origins != nil || p.DisksSince != 10 {
		t.Errorf("got timeline %d and %#v for a new guest, want 10 and no origins", p.DisksSince, p.Origins)
	}
}
