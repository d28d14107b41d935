package virt

import (
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/test/check"
)

// TestDisabledLinks checks that a link which a user has set down is found in libvirt's status file.
func TestDisabledLinks(t *testing.T) {
	off := parseDisabledLinks([]byte(`<domstatus state='running' reason='booted' pid='42'><domain type='kvm' id='1'><devices>
  <interface type='bridge'><target dev='vnet0'/><link state='down'/></interface>
  <interface type='bridge'><target dev='vnet1'/></interface></devices></domain></domstatus>`))
	if !off["vnet0"] || off["vnet1"] {
		t.Errorf("got the disabled links %v, want only vnet0", off)
	}
}

func TestDisabledLinksOfAGuestWithoutInterfaces(t *testing.T) {
	const metadata = `<metadata><devices><interface type='x'><target dev='other'/></interface></devices></metadata>`
	for _, status := range []string{
		"", "<devices><interface ", "<devices></interface>", "<devices><interface <</interface>",
		"<domain>" + metadata + "<devices></devices></domain>",
	} {
		if got := parseDisabledLinks([]byte(status)); len(got) != 0 {
			t.Errorf("got the links %v from %q, want none", got, status)
		}
	}
}

func TestLinkThatIsDefinedAsDown(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	const down = "<link state='down'/>"
	for _, c := range []struct {
		live, defined string
		want          int
	}{{down, down, 0}, {down, "", 1}, {"", down, 1}} {
		check.Must(t, h.Define(t.Context(), withInterface(c.live)))
		check.Must(t, h.StartDomain(t.Context(), "nics", libvirt.DOMAIN_NONE, nil))
		check.Must(t, h.Define(t.Context(), withInterface(c.defined)))
		if got, err := h.ConnectedNICs(t.Context(), "nics"); err != nil || len(got) != c.want {
			t.Errorf("%+v: got %v (%v), want %d interfaces", c, got, err, c.want)
		}
		check.Must(t, h.Destroy(t.Context(), "nics"))
	}
}
