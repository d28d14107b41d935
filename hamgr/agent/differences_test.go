package agent

import (
	"slices"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

const titledGuest = "<domain type='test'><name>released</name><uuid>" + oldUUID + "</uuid><title>Shop</title>" +
	"<memory>65536</memory><os><type>hvm</type></os></domain>"

func TestDefinitionIsLabelledWhileItsGuestIsElsewhere(t *testing.T) {
	const warning = "[hamgr: moved to another host, do not start] Shop"
	b, ctx := newBench(t), t.Context()
	host := b.a.node.Libvirt
	b.must(host.Define(ctx, titledGuest))
	b.must(definition.Record(ctx, host, "released"))
	expect := func(when string, s core.State, want string) {
		t.Helper()
		here, err := host.List(ctx)
		b.must(err)
		b.must(b.a.labelDefinitions(s, here))
		info, err := host.Inspect(ctx, "released")
		b.must(err)
		_, next, err := host.ReadDefinition(ctx, "released")
		b.must(err)
		if stored := next.SelectElement("title").Text(); info.Domain.Title != want || stored != want {
			t.Errorf("%s: got the titles %q and %q, want %q", when, info.Domain.Title, stored, want)
		}
	}
	expect("the guest is here", protectedOn("h1", oldUUID), "Shop")
	expect("another guest has its name", protectedOn("h2", newUUID), "Shop")
	expect("the guest has moved", protectedOn("h2", oldUUID), warning)
	b.a.labelled = nil
	expect("the daemon has restarted", protectedOn("h2", oldUUID), warning)
	expect("the protection has ended", core.State{}, "Shop")
	expect("the guest has moved again", protectedOn("h2", oldUUID), warning)
	b.must(host.StartDomain(ctx, "released", libvirt.DOMAIN_NONE, nil))
	expect("the guest was started here", protectedOn("h1", oldUUID), "Shop")
	b.must(host.Destroy(ctx, "released"))
	expect("the guest has left", protectedOn("h2", oldUUID), warning)
	if gone, err := definition.UndefineFormer(ctx, host, "released", oldUUID); !gone || err != nil {
		t.Errorf("the label was mistaken for an edit by the user: %v", err)
	}
}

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

func TestReplicaDoesNotCompeteWithItselfForMemory(t *testing.T) {
	b := newBench(t)
	for want, changes := range map[bool][]func(*core.Protection){
		true: {func(*core.Protection) {}},
		false: {
			func(p *core.Protection) { p.Backup = "h3" }, func(p *core.Protection) { p.Phase = core.Syncing },
			func(p *core.Protection) { p.Mode = core.ModeRestart }, func(p *core.Protection) { p.UUID = newUUID },
		},
	} {
		for _, change := range changes {
			p := protectedOn("h2", oldUUID).Protections["released"]
			p.Backup = "h1"
			change(&p)
			b.a.told = core.State{Protections: map[string]core.Protection{p.Domain: p}}
			if got := b.a.holdsMemoryOf(apiv1.GuestNeeds{Domain: p.Domain, UUID: oldUUID}); got != want {
				t.Errorf("got %v for %+v", got, p)
			}
		}
	}
}
