package replication

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/storageid"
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

// define gives the running guest these devices.
func (f *fixture) define(t *testing.T, devices string) {
	domain, err := guestxml.Parse("<domain><devices>" + devices + "</devices></domain>")
	check.Must(t, err)
	f.link.changed.Store(domain)
}

func wantRisk(t *testing.T, when string, problem *cause, want string) {
	t.Helper()
	if got := problem.get(); (got == "") != (want == "") || !strings.HasSuffix(got, want) {
		t.Errorf("%s: got %q, want %q", when, got, want)
	}
}

func TestLocalNetworkDegradesTheGuestUntilItIsAccepted(t *testing.T) {
	f := newFixture(t, core.Buffer)
	f.useTestDriver(t)
	cluster := f.inCluster(t, func(p *core.Protection) { p.Accept = []string{core.RiskHooks} })
	w := riskWatch{link: f.link, problem: &f.degraded.unaccepted, began: time.Now().Add(time.Hour)}
	const command = "run hamgr protect g1 --accept hooks,local-network"
	for _, step := range []struct {
		name, devices, accept, setting, want, recorded string
	}{
		{name: "without a network"},
		{name: "added", devices: onNetwork("default"), want: command, recorded: "default"},
		{name: "unreadable", devices: onNetwork("gone"), want: command, recorded: "default"},
		{name: "accepted", devices: onNetwork("default"), accept: core.RiskLocalNetwork, recorded: "default"},
		{name: "only recorded", devices: onNetwork("default"), want: command, recorded: "default"},
		{name: "accepted by the host", devices: onNetwork("default"), setting: core.RiskLocalNetwork, recorded: "default"},
		{name: "removed"},
	} {
		f.define(t, step.devices)
		f.link.node.SetAccepted([]string{step.setting})
		cluster.Edit("g1", func(p *core.Protection) { p.Accept = strings.Fields(core.RiskHooks + " " + step.accept) })
		w.update()
		wantRisk(t, step.name, w.problem, step.want)
		if got := cluster.Guest("g1").OwnNetworks; got != step.recorded || f.link.ctx.Err() != nil {
			t.Errorf("%s: got the record %q and %v, want %q and a running session", step.name, got, f.link.ctx.Err(), step.recorded)
		}
	}
}

// TestNetworksAreReportedOnlyWhenNeeded also checks that an older node never gets the report.
func TestNetworksAreReportedOnlyWhenNeeded(t *testing.T) {
	for _, upgraded := range []bool{true, false} {
		f := newFixture(t, core.Buffer)
		f.useTestDriver(t)
		cluster := f.inCluster(t, func(p *core.Protection) { p.OwnNetworks = map[bool]string{false: "removed"}[upgraded] })
		if !upgraded {
			old := core.Node{Name: "h3", ID: "h3", Addr: "10.0.0.3", RunID: fmt.Sprint("old/", core.MinLevel)}
			check.Must(t, cluster.Propose(t.Context(), core.Command{Kind: core.RegisterNode, Node: &old}))
		}
		f.define(t, "")
		counted := &clustertest.Stub{Current: cluster.State()}
		f.link.node.Cluster = counted
		if (&riskWatch{link: f.link, problem: &cause{}}).update(); len(counted.Proposed()) > 0 {
			t.Errorf("upgraded: %t: got %d reports, want none", upgraded, len(counted.Proposed()))
		}
	}
}

func TestLocalNetworkDoesNotPreventASession(t *testing.T) {
	f := sessionOfDefinedGuest(t, "kvm")
	f.inCluster(t, func(p *core.Protection) { p.NetworksHost = "h1" })
	check.Must(t, f.inspectGuest())
	xml := strings.Replace(f.link.info.XML, "<devices>", "<devices>"+onNetwork("default"), 1)
	check.Must(t, f.link.node.Libvirt.Define(t.Context(), xml))
	if _, err := f.prepareGuest(); strings.Contains(fmt.Sprint(err), "local-network") {
		t.Errorf("got %v, want no refusal of the network", err)
	}
	f.link.abort(context.Canceled)
	watchRisks(f.link, nil, &f.degraded.unaccepted) // It returns when its session ends.
}

func TestUnacceptedRiskIsReportedAsDegradation(t *testing.T) {
	f := newFixture(t, core.Buffer)
	for _, step := range []struct {
		cause string
		want  core.Kind
	}{{"a risk", core.Degraded}, {"", core.FullyProtected}} {
		f.degraded.unaccepted.set(step.cause)
		f.cluster.reported = nil
		if f.degraded.report(f.cluster.policy, ""); len(f.cluster.reported) != 1 || f.cluster.reported[0] != step.want {
			t.Errorf("%q: got %v, want %s", step.cause, f.cluster.reported, step.want)
		}
	}
	if got := (problems{unaccepted: "a risk"}).resolved("h2"); !strings.Contains(got, "consent") {
		t.Errorf("got %q, want the end of the risk", got)
	}
}

func TestMissingAgentIsARiskOnlyAfterItsTime(t *testing.T) {
	const agent = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='%s'/></channel>"
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, core.Buffer)
		cluster := f.inCluster(t, func(*core.Protection) {})
		w := riskWatch{link: f.link, problem: &cause{}, began: time.Now()}
		for _, step := range []struct {
			after       time.Duration
			mode        core.Mode
			state, want string
		}{
			{agentPatience - 1, core.Buffer, "disconnected", ""},
			{1, core.Buffer, "disconnected", "--accept clock"},
			{0, core.ModeRestart, "disconnected", ""},
			{0, core.Buffer, "connected", ""},
			{time.Minute, core.Buffer, "disconnected", ""},
		} {
			time.Sleep(step.after)
			cluster.Edit("g1", func(p *core.Protection) { p.Mode = step.mode })
			f.define(t, fmt.Sprintf(agent, step.state))
			w.networksOf = f.link.changed.Load() // The fixture has no libvirt.
			w.update()
			wantRisk(t, fmt.Sprint(step), w.problem, step.want)
		}
	})
}

func TestDiskRisksNeedNoRecord(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.raw")
	check.Must(t, os.WriteFile(file, nil, 0o600))
	examine := func(_ context.Context, path string) (storageid.Encryption, error) {
		switch path {
		case file, "/dev/null":
			return storageid.Unencrypted, nil
		case "/hung":
			return storageid.Encrypted, os.ErrDeadlineExceeded
		}
		return storageid.Encrypted, nil
	}
	for name, c := range map[string]struct {
		path, want           string
		file, copy, recorded bool
	}{
		"a device":               {path: "/dev/null", want: core.RiskBlockDevice},
		"a network disk":         {path: "rbd:pool/a", want: core.RiskBlockDevice},
		"it can be renamed":      {path: file},
		"a file that hangs":      {path: "/hung", file: true},
		"a copy of hamgr":        {path: "/dev/null", copy: true},
		"encrypted":              {path: "/crypt", file: true, want: core.RiskUnencrypted},
		"encrypted and recorded": {path: "/crypt", file: true, recorded: true},
	} {
		known := core.Order{Disks: true, Origins: map[string]core.Origin{"vdb": {Path: c.path}}}
		origins := known.Origins
		if c.copy {
			origins = nil
		}
		if c.recorded {
			known.Encrypted = []string{"vdb"}
		}
		volumes, got := []image.Disk{{Target: "vdb", File: c.file, Image: image.Image{Path: c.path}}}, ""
		for _, f := range diskRisks(t.Context(), known, origins, volumes, examine) {
			got += string(f.Code)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRecordOfNetworksChangesOnlyWithTheDefinition(t *testing.T) {
	f := newFixture(t, core.Buffer)
	f.useTestDriver(t)
	cluster := f.inCluster(t, func(p *core.Protection) { p.OwnNetworks = "earlier" })
	w := riskWatch{link: f.link, problem: &cause{}, began: time.Now().Add(time.Hour)}
	f.define(t, onNetwork("gone"))
	if w.update(); cluster.Guest("g1").OwnNetworks != "earlier" {
		t.Errorf("got the record %q after an error, want the earlier one", cluster.Guest("g1").OwnNetworks)
	}

	f.define(t, onNetwork("default"))
	w.update()
	f.link.node.Libvirt.Close()
	cluster.Edit("g1", func(p *core.Protection) { p.OwnNetworks = "" })
	if w.update(); cluster.Guest("g1").OwnNetworks != "default" {
		t.Errorf("got the record %q, want it repeated without libvirt", cluster.Guest("g1").OwnNetworks)
	}
}

func TestGuestThatIsNoLongerProtectedHasNoRisk(t *testing.T) {
	f := newFixture(t, core.Buffer)
	f.useTestDriver(t)
	counted := &clustertest.Stub{Current: clustertest.New(t, "h1", "h2").State()}
	f.link.node.Cluster = counted
	f.define(t, onNetwork("default"))
	w := riskWatch{link: f.link, problem: &cause{}}
	if w.update(); w.problem.get() != "" || len(counted.Proposed()) > 0 {
		t.Errorf("got %q and %d reports, want none", w.problem.get(), len(counted.Proposed()))
	}
}

func TestRisksOfDisksAreReportedUntilTheyAreAccepted(t *testing.T) {
	h := newFixture(t, core.Buffer).useTestDriver(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, core.Buffer)
		cluster := f.inCluster(t, func(p *core.Protection) { p.Accept = []string{core.RiskHooks, core.RiskDiskLocks} })
		f.define(t, "<disk type='block'><source dev='/dev/null'/><target dev='vdb'/></disk>")
		f.link.node.Libvirt, f.link.info.Domain = h, f.link.changed.Load()
		f.link.policy.Encrypted = []string{"vdb"} // Its storage is then not examined.
		volumes := []image.Disk{{Target: "vdb", Image: image.Image{Path: "/dev/null"}}}
		f.link.workers.Go(func() { watchRisks(f.link, volumes, &f.degraded.unaccepted) })
		time.Sleep(definitionInterval / 2)
		wantRisk(t, "at first", &f.degraded.unaccepted, "--accept block-device,disk-locks,hooks")

		cluster.Edit("g1", func(p *core.Protection) { p.Accept = []string{core.RiskBlockDevice, core.RiskDiskLocks} })
		time.Sleep(definitionInterval)
		wantRisk(t, "with consent", &f.degraded.unaccepted, "")
	})
}

func TestOnlyAnAgentOrASteadyClockKeepsTheTime(t *testing.T) {
	channel := func(target string) string { return "<devices><channel type='unix'>" + target + "</channel></devices>" }
	for xml, want := range map[string]int{
		channel(""):                          1,
		channel("<target type='guestfwd'/>"): 1,
		channel("<target type='virtio' name='com.redhat.spice.0' state='connected'/>"):     1,
		channel("<target type='virtio' name='org.qemu.guest_agent.0' state='connected'/>"): 0,
		"<cpu><feature policy='require' name='invtsc'/></cpu>":                             0,
	} {
		d, err := guestxml.Parse("<domain type='kvm'>" + xml + "</domain>")
		check.Must(t, err)
		if got := new(riskWatch).clockRisk(d); len(got) != want {
			t.Errorf("%s: got %q, want %d risks", xml, got, want)
		}
	}
}
