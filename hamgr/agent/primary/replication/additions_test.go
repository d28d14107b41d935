package replication

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

// onNetwork returns an interface. The network default of libvirt's test driver has NAT.
func onNetwork(name string) string {
	return "<interface type='network'><source network='" + name + "'/><model type='virtio'/></interface>"
}

// inCluster makes the session follow a cluster that protects g1 as edit says.
func (f *fixture) inCluster(t *testing.T, edit func(*core.Protection)) *clustertest.Cluster {
	cluster := clustertest.New(t, "h1", "h2")
	cluster.Protect(core.Order{Domain: "g1", UUID: "u"}, "h1", "h2")
	cluster.Edit("g1", edit)
	f.link.node.Cluster, f.link.policy.Generation = cluster, cluster.Guest("g1").Generation
	return cluster
}

// finishReports waits for the session's background work.
func (f *fixture) finishReports() {
	f.link.abort(context.Canceled)
	f.link.workers.Wait()
}

func TestAddedNetworkNeedsConsent(t *testing.T) {
	for name, c := range map[string]struct {
		known             core.Protection
		setting           []string
		network           string
		refusal, recorded string
	}{
		"added": {
			known:   core.Protection{NetworksHost: "h1", OwnNetworks: "default2", Accept: []string{core.RiskClock}},
			network: "default", refusal: "hamgr protect g1 --accept clock,local-network; the network default is local",
			recorded: "default2 on h1",
		},
		"known": {
			known: core.Protection{NetworksHost: "h1", OwnNetworks: "a, default"}, network: "default", recorded: "default on h1",
		},
		"accepted": {
			known:   core.Protection{NetworksHost: "h1", Accept: []string{core.RiskLocalNetwork}},
			network: "default", recorded: "default on h1",
		},
		"accepted by the host": {
			known: core.Protection{NetworksHost: "h1"}, setting: []string{core.RiskLocalNetwork},
			network: "default", recorded: "default on h1",
		},
		"after an upgrade": {network: "default", recorded: "default on h1"},
		"after a failover": {
			known: core.Protection{NetworksHost: "h2", OwnNetworks: "default"}, network: "default", recorded: "default on h1",
		},
		"unreadable": {known: core.Protection{NetworksHost: "h1", OwnNetworks: "gone"}, network: "gone", recorded: "gone on h1"},
	} {
		f := newFixture(t, core.Buffer)
		f.useTestDriver(t)
		f.link.node.SetAccepted(c.setting)
		cluster := f.inCluster(t, func(p *core.Protection) {
			p.Accept, p.OwnNetworks, p.NetworksHost = c.known.Accept, c.known.OwnNetworks, c.known.NetworksHost
		})
		if got := f.link.networksAreDue(); got != (c.known.NetworksHost != "h1") {
			t.Errorf("%s: got a due report: %t", name, got)
		}
		domain, err := guestxml.Parse("<domain><devices>" + onNetwork(c.network) + "</devices></domain>")
		check.Must(t, err)

		err = f.link.checkAdditions(virt.Info{Domain: domain}, nil)
		if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s: got %v, want %q", name, err, c.refusal)
		}
		f.finishReports()
		if p := cluster.Guest("g1"); p.OwnNetworks+" on "+p.NetworksHost != c.recorded {
			t.Errorf("%s: got the record %q on %q, want %s", name, p.OwnNetworks, p.NetworksHost, c.recorded)
		}
	}
}

// TestNetworksAreReportedOnlyWhenNeeded also checks that an older node never gets the report.
func TestNetworksAreReportedOnlyWhenNeeded(t *testing.T) {
	for _, upgraded := range []bool{true, false} {
		f := newFixture(t, core.Buffer)
		f.useTestDriver(t)
		cluster := f.inCluster(t, func(p *core.Protection) { p.NetworksHost = map[bool]string{true: "h1"}[upgraded] })
		if !upgraded {
			old := core.Node{Name: "h3", ID: "h3", Addr: "10.0.0.3", RunID: fmt.Sprint("old/", core.MinLevel)}
			check.Must(t, cluster.Propose(t.Context(), core.Command{Kind: core.RegisterNode, Node: &old}))
		}
		domain, err := guestxml.Parse("<domain/>")
		check.Must(t, err)
		counted := &countingCluster{Cluster: cluster}
		f.link.node.Cluster = counted
		check.Must(t, f.link.checkAdditions(virt.Info{Domain: domain}, nil))
		if f.finishReports(); counted.proposals > 0 || f.link.networksAreDue() {
			t.Errorf("upgraded: %t: got %d reports, or one that is due", upgraded, counted.proposals)
		}
	}
}

type countingCluster struct {
	*clustertest.Cluster
	proposals int
}

func (c *countingCluster) Propose(context.Context, core.Command) error {
	c.proposals++
	return nil
}

func TestLocalNetworkWithoutConsentGetsNoSession(t *testing.T) {
	f := sessionOfDefinedGuest(t, "kvm")
	h := f.link.node.Libvirt
	f.inCluster(t, func(p *core.Protection) { p.NetworksHost = "h1" })
	check.Must(t, f.inspectGuest())
	w, err := newDefinitionWatcher(f.link, f.guest.Changes, &f.degraded.outdated, false)
	check.Must(t, err)
	check.Must(t, h.Define(t.Context(), strings.Replace(f.link.info.XML, "<devices>", "<devices>"+onNetwork("default"), 1)))

	const want = "--accept local-network"
	if _, err := f.prepareGuest(); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v at the start of a session, want %q", err, want)
	}
	if err := w.update(); err == nil || !strings.Contains(fmt.Sprint(context.Cause(f.link.ctx)), want) {
		t.Errorf("got %v during a session, want its end with %q", err, want)
	}
}

func TestAddedDeviceNeedsConsent(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.raw")
	check.Must(t, os.WriteFile(file, nil, 0o600))
	had := func(target, path string) core.Order {
		return core.Order{Disks: true, Origins: map[string]core.Origin{target: {Path: path}}}
	}
	const lun, rbd = "/dev/null", "rbd:pool/a"
	for name, c := range map[string]struct {
		known       core.Order
		path        string
		copy, risky bool
	}{
		"a device":        {known: had("vda", file), path: lun, risky: true},
		"a network disk":  {known: had("vda", file), path: rbd, risky: true},
		"the first disk":  {path: lun, risky: true},
		"a replacement":   {known: had("vdb", file), path: lun, risky: true},
		"a file":          {known: had("vda", file), path: file},
		"a known device":  {known: had("vdb", lun), path: lun},
		"without origins": {known: core.Order{Disks: true}, path: lun},
		"a copy of hamgr": {known: had("vda", file), path: lun, copy: true},
	} {
		origins := map[string]core.Origin{"vdb": {Path: c.path}}
		if c.copy {
			origins = nil
		}
		volumes := []image.Disk{{Target: "vdb", Image: image.Image{Path: c.path}}}
		got := addedDevices(t.Context(), c.known, origins, volumes)
		if (len(got) > 0) != c.risky || c.risky && got[0].Code != core.RiskBlockDevice {
			t.Errorf("%s: got %q, want a risk: %t", name, got, c.risky)
		}
	}
	stalled := []image.Disk{{Target: "vdb", File: true, Image: image.Image{Path: "/not/mounted"}}}
	if got := addedDevices(t.Context(), core.Order{}, map[string]core.Origin{"vdb": {Path: "/not/mounted"}}, stalled); got != nil {
		t.Errorf("got %q for a file that cannot be examined", got)
	}
}
