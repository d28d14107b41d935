package preflight

import (
	"strings"
	"testing"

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
