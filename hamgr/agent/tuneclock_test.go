package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

func TestEveryHostIsAskedForItsTSC(t *testing.T) {
	a := newAgent(t)
	hostAndWitness := map[string]core.Node{"h2": {Name: "h2"}, "w": {Name: "w", Witness: true}}
	a.node.Cluster = &clustertest.Stub{Current: core.State{Nodes: hostAndWitness}}
	for want, err := range map[string]error{
		"map[h2:an invariant TSC of 2000.000 MHz]": nil,
		"h2 is unknown: no route":                  errors.New("no route"),
	} {
		a.node.Host = func(core.Node) hosts.Host {
			return hosts.Host{TSC: func(context.Context) (apiv1.TSC, error) { return apiv1.TSC{Hz: 2e9}, err }}
		}
		if got := fmt.Sprint(a.hostTSCs(t.Context(), tscTimeout)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestCheckReportsATuningThatNoLongerFits(t *testing.T) {
	b := newBench(t)
	close(b.a.ready)
	tree, err := guestxml.ReadTree(guestXML("web1", oldUUID, 65536, ""))
	b.must(err)
	tree.UseTSC(2e9)
	b.must(b.a.node.Libvirt.Define(t.Context(), tree.String()))
	d, err := b.a.Domain(t.Context(), "web1", 0)
	if err != nil || !strings.Contains(fmt.Sprint(d.Warnings), "hamgr tune web1 --yes") {
		t.Errorf("got the warnings %q (%v), want the command that repairs the tuning", d.Warnings, err)
	}
	if got, err := b.a.Tune(t.Context(), "web1", nil); err != nil || len(got.Changes) != 1 || got.Gain != "" {
		t.Errorf("got %+v (%v), want a repair that promises no shorter pauses", got, err)
	}
}

// libvirt's test driver has no KVM, so a tuning that looks at the clock explains why the guest receives no TSC.
func TestRestartModeIsOfferedNoTSC(t *testing.T) {
	b := newBench(t)
	close(b.a.ready)
	inMode := func(mode core.Mode) {
		p := core.Protection{Order: core.Order{Domain: "web1", Mode: mode}}
		b.a.node.Cluster = &clustertest.Stub{Current: core.State{Protections: map[string]core.Protection{"web1": p}}}
	}
	b.define("")
	for mode, want := range map[core.Mode]bool{"": true, core.Buffer: true, core.ModeRestart: false} {
		inMode(mode)
		if got, err := b.a.Tune(t.Context(), "web1", nil); err != nil || (got.SlowTimers != "") != want {
			t.Errorf("mode %q: got %+v (%v), want a result for the clock: %t", mode, got, err, want)
		}
	}

	tree, err := guestxml.ReadTree(guestXML("web1", oldUUID, 65536, ""))
	b.must(err)
	tree.UseTSC(2e9)
	b.must(b.a.node.Libvirt.Define(t.Context(), tree.String()))
	if inMode(core.ModeRestart); !b.a.tunesClock(t.Context(), "web1") {
		t.Error("got no check of an earlier tuning's TSC")
	}
}
