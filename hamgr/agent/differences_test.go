package agent

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

const titledGuest = "<domain type='test'><name>released</name><uuid>" + oldUUID + "</uuid><title>Shop</title>" +
	"<memory>65536</memory><os><type>hvm</type></os></domain>"

func TestAutostartIsADifference(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	host := b.a.node.Libvirt
	b.must(host.Define(ctx, titledGuest))
	listed := func(code string) bool {
		info, err := host.Inspect(ctx, "released")
		b.must(err)
		list, err := b.a.differences(ctx, info)
		b.must(err)
		return slices.ContainsFunc(list, func(d apiv1.Difference) bool { return d.Code == code })
	}
	if listed("autostart") || listed("transient") || !listed("clock") {
		t.Error("got the wrong differences for an ordinary guest without an agent")
	}
	b.must(host.SetAutostart(ctx, "released", true))
	if !listed("autostart") {
		t.Error("libvirt's autostart is not listed")
	}
	b.must(host.SetAutostart(ctx, "released", false))
	b.a.told = protectedOn("h1", oldUUID)
	p := b.a.told.Protections["released"]
	p.Autostart = true
	b.a.told.Protections["released"] = p
	if !listed("autostart") {
		t.Error("the autostart that hamgr has taken over is not listed")
	}
}
