package virt

import (
	"slices"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestStandInIsNoGuest(t *testing.T) {
	const uuid = "699f9ef2-133d-48f6-abb1-be1f57c88a01"
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	for name, want := range map[string]string{StandInName(uuid): uuid, "hamgr-disks-server": "", uuid[1:] + "x": ""} {
		check.Must(t, h.WithConnection(t.Context(), "start a domain", func(c *libvirt.Connect) error {
			d, err := c.DomainCreateXML("<domain type='test'><name>"+name+"</name><memory>1024</memory><os><type>hvm</type></os></domain>", 0)
			if err != nil {
				return err
			}
			return d.Free()
		}))
		running, err := h.Running(t.Context())
		check.Must(t, err)
		guests, err := h.Guests(t.Context())
		check.Must(t, err)
		listed := slices.ContainsFunc(guests, func(g apiv1.HostGuest) bool { return g.Domain == name })
		if got := StandsInFor(name); got != want || listed != (want == "") || slices.Contains(running, name) != listed {
			t.Errorf("%s: got a stand-in for %q, the guests %v and %v, want %q", name, got, guests, running, want)
		}
		check.Must(t, h.Destroy(t.Context(), name))
	}
}

func TestGuestsReportTheirAutostart(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	for _, want := range []bool{true, false} {
		check.Must(t, h.WithDomain(t.Context(), "test", "change", func(d *libvirt.Domain) error { return d.SetAutostart(want) }))
		guests, err := h.Guests(t.Context())
		check.Must(t, err)
		if !slices.ContainsFunc(guests, func(g apiv1.HostGuest) bool {
			return g.Domain == "test" && g.Autostart != nil && *g.Autostart == want
		}) {
			t.Errorf("got %+v, want the autostart %t", guests, want)
		}
	}
}
