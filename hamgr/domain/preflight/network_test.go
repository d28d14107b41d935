package preflight

import (
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// hostWithNetworks returns libvirt's mock host, which has the NAT network "default" on virbr0, and adds two networks
// that only name a bridge.
func hostWithNetworks(t *testing.T) *virt.Host {
	t.Helper()
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	t.Cleanup(func() { h.Close() })
	for name, bridge := range map[string]string{"lan": "br0", "alias": "virbr0"} {
		must(t, h.WithConnection(t.Context(), "create a network", func(c *libvirt.Connect) error {
			n, err := c.NetworkCreateXML(
				"<network><name>" + name + "</name><forward mode='bridge'/><bridge name='" + bridge + "'/></network>")
			if err == nil {
				t.Cleanup(func() { _, _ = n.Destroy(), n.Free() })
			}
			return err
		}))
	}
	return h
}

func TestBridgeOfNetwork(t *testing.T) {
	h := hostWithNetworks(t)
	for name, want := range map[string]string{"lan": "br0", "unknown": ""} {
		if got, err := BridgeOfNetwork(t.Context(), h, name); got != want || err != nil {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, want)
		}
	}
}
