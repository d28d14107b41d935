package preflight

import (
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestHostLocalNetworkIsFoundByEveryName(t *testing.T) {
	h := hostWithNetworks(t)
	for nic, want := range map[string]string{
		"type='network'><source network='default'/>": "default",
		"type='bridge'><source bridge='virbr0'/>":    "default",
		"type='network'><source network='alias'/>":   "default",
		"type='network'><source network='lan'/>":     "",
		"type='bridge'><source bridge='br0'/>":       "",
	} {
		d := domainFromXML(t, "<devices><interface "+nic+"</interface></devices>")
		names, err := HostLocalNetworks(t.Context(), h, virt.Info{Domain: d})
		if got := strings.Join(names, ","); got != want || err != nil {
			t.Errorf("%s: got %q (%v), want %q", nic, got, err, want)
		}
	}
}

func TestNetworkRiskNeedsOnlyOneLocalNetwork(t *testing.T) {
	const (
		nat     = "<interface type='network'><source network='default'/></interface>"
		bridge  = "<interface type='bridge'><source bridge='br0'/></interface>"
		missing = "<interface type='network'><source network='missing'/></interface>"
	)
	h := hostWithNetworks(t)
	for nics, want := range map[string]string{
		"": "", bridge: "", bridge + nat: "default is local", missing + bridge: "cannot tell",
		nat: "local to its host", nat + nat: "local to its host", nat + missing: "cannot tell",
	} {
		got := NetworkRisk(t.Context(), h, virt.Info{Domain: domainFromXML(t, "<devices>"+nics+"</devices>")}).String()
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", nics, got, want)
		}
	}
}

func TestHostLocalNetworkIsNamedOnce(t *testing.T) {
	nics := strings.Repeat("<interface type='network'><source network='default'/></interface>", 2)
	d := domainFromXML(t, "<devices>"+nics+"</devices>")
	if names, err := HostLocalNetworks(t.Context(), hostWithNetworks(t), virt.Info{Domain: d}); len(names) != 1 || err != nil {
		t.Errorf("got %q (%v), want one name", names, err)
	}
}

func TestForwardingDecidesWhetherANetworkIsLocal(t *testing.T) {
	for forward, want := range map[*libvirtxml.NetworkForward]bool{
		nil: true, {}: true, {Mode: "route"}: true, {Mode: "bridge"}: false, {Mode: "hostdev"}: false,
	} {
		if got := isHostLocal(libvirtxml.Network{Forward: forward}); got != want {
			t.Errorf("%+v: got %t, want %t", forward, got, want)
		}
	}
}
