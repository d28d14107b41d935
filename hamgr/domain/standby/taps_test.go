package standby

import (
	"maps"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"
)

func TestTapsKeepTheirNamesIfThoseAreFree(t *testing.T) {
	nic := func(name string) string {
		return "<interface type='bridge'><source bridge='br0'/><target dev='" + name + "'/></interface>"
	}
	const uuid = "<uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid>"
	const unnamed = "<interface type='bridge'><source bridge='br0'/></interface>"
	guest := testDomain("router", uuid, nic("lo")+nic("taken-by-other")+nic("router-wan")+unnamed)
	h := testHost(t)
	for name, xml := range map[string]string{"router": guest, "other": testDomain("other", "", unnamed+nic("taken-by-other"))} {
		must(t, h.Define(t.Context(), xml))
		defer h.WithDomain(t.Context(), name, "undefine", (*libvirt.Domain).Undefine)
	}

	_, moved, err := render(standbyTree(t.Context(), Spec{XML: guest}, "token")) // It has had generated names before.
	must(t, err)
	if names, err := freeTapNames(t.Context(), h, Spec{XML: moved, trial: true}); err != nil || len(names) > 0 {
		t.Errorf("got the names %v (%v) for a trial, want none", names, err)
	}
	if _, err := freeTapNames(t.Context(), h, Spec{XML: "<domain"}); err == nil {
		t.Error("got no error for a broken definition")
	}

	names, err := freeTapNames(t.Context(), h, Spec{XML: moved})
	if want := map[int]string{2: "router-wan"}; err != nil || !maps.Equal(names, want) {
		t.Fatalf("got the names %v (%v), want %v", names, err, want)
	}

	d, _, err := render(standbyTree(t.Context(), Spec{XML: moved, taps: names}, "token"))
	must(t, err)
	for i, nic := range d.Devices.Interfaces {
		if generated := strings.HasPrefix(nic.Target.Dev, "hs"); generated == (i == 2) {
			t.Errorf("interface %d: got the tap %s, want the owner's name only for interface 2", i, nic.Target.Dev)
		}
	}
}
