package preflight

import (
	"fmt"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

func TestHostMustOfferTheGuestsTSC(t *testing.T) {
	const invariant, timer = `<cpu><feature name="invtsc"/></cpu>`, `<clock><timer name="tsc" frequency="2000000000"/></clock>`
	for _, c := range []struct {
		settings string
		host     apiv1.TSC
		want     string
	}{
		{invariant + timer, apiv1.TSC{Hz: 2e9}, ""},
		{invariant + timer, apiv1.TSC{Hz: 3e9, Scaling: true}, ""},
		{invariant + timer, apiv1.TSC{Hz: 3e9}, "cannot scale that to the guest's 2000.000 MHz"},
		{invariant + timer, apiv1.TSC{}, "this host has none"},
		{`<cpu><feature policy="force" name="invtsc"/></cpu>` + timer, apiv1.TSC{}, "this host has none"},
		{`<cpu><feature policy="optional" name="invtsc"/></cpu>`, apiv1.TSC{}, ""},
		{invariant, apiv1.TSC{Hz: 3e9}, ""},
		{timer, apiv1.TSC{}, ""}, // The host's frequency is unknown.
	} {
		d, err := guestxml.Parse("<domain>" + c.settings + "</domain>")
		check.Must(t, err)
		got := strings.Join(compareTSC(d, c.host, false).Texts(), ";")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) || strings.Contains(got, "hamgr tune") {
			t.Errorf("got %q, want %+v", got, c)
		}
	}
}

func TestTunedTSCPreventsNoBoot(t *testing.T) {
	c, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	defer c.Close()
	tree, err := guestxml.ReadTree(`<domain type="kvm"><cpu mode="host-model"/></domain>`)
	check.Must(t, err)
	tree.UseTSC(2e9)
	d, err := tree.Domain()
	check.Must(t, err)
	for _, willBoot := range []bool{true, false} {
		if got, err := checkTSC(c, d, willBoot); err != nil || strings.Contains(fmt.Sprint(got), "hamgr tune") == willBoot {
			t.Errorf("boot = %v: got %v (%v), want a blocker only for a running guest", willBoot, got, err)
		}
	}
	d.Metadata = nil
	if got, err := checkTSC(c, d, true); err != nil || len(got) != 1 {
		t.Errorf("got %v (%v) for the user's own TSC, want a blocker", got, err)
	}
}

// A boot removes only what tuning has added.
func TestOwnInvariantTSCPreventsABootAfterTuning(t *testing.T) {
	c, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	defer c.Close()
	tree, err := guestxml.ReadTree(
		`<domain type="kvm"><cpu mode="host-model"><feature policy="require" name="invtsc"/></cpu></domain>`)
	check.Must(t, err)
	tree.UseTSC(2e9)
	d, err := tree.Domain()
	check.Must(t, err)
	if got, err := checkTSC(c, d, true); err != nil || len(got) != 1 {
		t.Errorf("got %v (%v) on a host without an invariant TSC, want a blocker", got, err)
	}
}
