package integration

import (
	"strings"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// TestLibvirtNewestDisks checks that hamgr notices if a tool recreates a guest's definition with another UUID and an
// outdated image.
func TestLibvirtNewestDisks(t *testing.T) {
	b := newBench(t)
	b.h.Images.Own = b.dir + "/own"
	const name = "dom-newest"
	longAgo, at := b.image("long-ago", 1<<20), image.LastRun{} // The guest has never been protected.
	look := func(keepOlder bool) apiv1.GuestDisks {
		t.Helper()
		g, err := image.CheckNewest(b.ctx, b.h, name, at, "h1", keepOlder)
		b.must(err)
		return g
	}
	before := b.diskGuest(name)
	newest := image.FilesByTarget(before.Domain)
	if g := look(false); g.Problem() != "" || len(g.Disks) != 3 || !g.Running {
		t.Errorf("got %+v, want a running guest with three disks and no problem", g)
	}
	at = image.LastRun{Host: "h1", Generation: 3}
	b.must(b.h.Destroy(b.ctx, name))
	b.must(b.h.WithDomain(b.ctx, name, "undefine", func(d *libvirt.Domain) error { return d.Undefine() }))
	b.must(b.h.Define(b.ctx, b.changed(before.XML, func(d *libvirtxml.Domain) {
		d.UUID = ""
		d.Devices.Disks[0].Source.File.File = longAgo
	})))
	if g := look(false); !strings.Contains(g.Problem(), "a different disk") ||
		!strings.Contains(g.Problem(), newest["vda"]) {
		t.Errorf("got the problem %q after the guest was redefined, want one that names its newest disk", g.Problem())
	}

	b.must(definition.StartDefined(b.ctx, b.h, name, ""))
	for range 2 {
		if g := look(false); !g.RunsOlder() {
			t.Errorf("got %+v, want a guest that runs from older disks", g)
		}
	}
	b.must(image.UseNewest(b.ctx, b.h, look(false)))
	b.must(b.h.Destroy(b.ctx, name))
	b.must(definition.StartDefined(b.ctx, b.h, name, ""))
	b.hasDisks(name, newest)
	if g := look(false); g.Problem() != "" || g.Replaced {
		t.Errorf("got %+v after UseNewest, want no problem and no replaced disks", g)
	}

	b.must(b.h.Destroy(b.ctx, name))
	b.must(b.h.Define(b.ctx, b.changed(b.look(name).XML, func(d *libvirtxml.Domain) {
		d.Devices.Disks[0].Source.File.File = longAgo
	})))
	if g := look(true); g.Problem() != "" || !g.Replaced || g.Disks[2].Newest != longAgo {
		t.Errorf("its user wants it so: %+v", g)
	}
	b.must(image.AcknowledgeReplaced(b.ctx, b.h, name))
	if g := look(false); g.Problem() != "" || g.Replaced {
		t.Errorf("got %+v after the acknowledgement, want no problem and no replaced disks", g)
	}
}
