//go:build soak

package testbed

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestUpgradeKeepsAll upgrades a cluster of the first release that uses all of its features. The guests' host loses
// power while both versions are running. No host may lose or change any state, and all hosts must always agree.
func TestUpgradeKeepsAll(t *testing.T) {
	release, err := Released(t.Context(), FirstRelease)
	must(t, err)
	ctx := t.Context()
	knows, err := release.Knows(ctx)
	must(t, err)
	b := own(t, Options{Hosts: 4, Kind: lab.Stock, Program: release.Program, Config: slowHosts}, 4)
	same := func(knows func(string) bool, hosts ...string) {
		t.Helper()
		if err := b.SameState(ctx, knows, hosts...); err != nil {
			t.Error(err)
		}
	}
	tell := func(args ...string) {
		t.Helper()
		tell(t, b, "h1", args...)
	}
	settled := func(what string, upgraded func(apiv1.Status) bool) apiv1.Status {
		t.Helper()
		s, err := b.WaitStatus(ctx, "h3", 5*time.Minute, what+", and all guests protected", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			return upgraded(s) && !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return p.Phase != core.Protected })
		})
		must(t, err)
		return s
	}
	onHost(t, b, "h1", "mkdir -p "+SharedStorage)
	g := b.g1(128)
	g.Disks = []image.Disk{{File: SharedStorage + "/g1.raw"}, {Format: "qcow2"}}
	must(t, b.Start(ctx, "h1", g))
	tell("drain", "h4")
	c := protect(t, b, "--max-pause", "20")
	tell("protect", "g1", "--probe", "tcp://"+guestAddr+":7000") // The guest responds by now.
	r := b.startRecorder(t)
	others := EveryOption()
	must(t, b.ProtectEach(ctx, "h1", others))
	settled("all", func(apiv1.Status) bool { return true })
	const alice, file = SharedStorage + "/alice.pem", "/tmp/state.json"
	tell("user", "create", "alice", "--file", alice, "--identity", identityDir+"h1")
	tell("state", "save", file)
	orders, err := b.Orders(ctx, "h1")
	must(t, err)
	kept := func() {
		t.Helper()
		for _, h := range b.hosts {
			if now, err := b.Orders(ctx, h); err != nil || !slices.Equal(now, orders) {
				t.Errorf("%s: got the policies %q and error %v, want %q", h, now, err, orders)
			}
		}
		if err := b.Answer(ctx, others); err != nil {
			t.Error(err)
		}
		waitAnswers(t, c, 20)
		r.more(t, 10)
		r.check(t)
	}
	upgrade := func(h string) {
		t.Helper()
		tell("drain", "--until-restart", h)
		onHost(t, b, h, "systemctl restart hamgr")
		settled(h+" upgraded", func(s apiv1.Status) bool { return upgraded(s, h) })
	}
	same(knows, b.hosts...)
	installNext(t, b)
	upgrade("h1")
	same(knows, b.hosts...)
	kept()

	s := settled("both versions", func(apiv1.Status) bool { return true })
	lost := s.Protections[0].Primary
	t.Logf("%s loses its power; g1 is on %s, and its backup is %s", lost, s.Protections[0].Primary, s.Protections[0].Backup)
	powerOff(t, b, lost)
	waitAnswers(t, c, 20)
	same(knows, slices.DeleteFunc(slices.Clone(b.hosts), func(h string) bool { return h == lost })...)
	must(t, b.Host(lost).Start())
	settled(lost+" is back", func(s apiv1.Status) bool { return upgraded(s, lost) })
	same(knows, b.hosts...)
	kept()
	for _, h := range b.hosts[1:] {
		if h != lost {
			upgrade(h)
		}
	}
	same(Everything, b.hosts...)
	kept()
	s = settled("all upgraded", func(s apiv1.Status) bool { return upgraded(s, b.hosts...) })
	if i := slices.IndexFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == "h4" }); !s.Nodes[i].Drained {
		t.Error("got h4 back in use, want it to stay drained")
	}
	if text, err := b.Hamgr(ctx, "client", "--as", alice, "--url", "https://10.77.0.2:7400", "status"); err != nil {
		t.Errorf("got %q and error %v, want alice to be able to read the status", text, err)
	}

	// Restoring a state file of the old release protects its guests again.
	must(t, b.End(ctx, "h1", others))
	owner := protectedNow(t, b).Primary
	wipe(t, b, owner)
	must(t, b.WaitCluster(ctx))
	if text, _ := b.Hamgr(ctx, "h1", "state", "restore", file); !strings.Contains(text, "g1 is on "+owner) || !strings.Contains(text, "o1 was not restored") {
		t.Fatalf("got %q, want g1 on %s and o1 not restored", text, owner)
	}
	protectedAfter(t, b, core.GenerationGap)
	r.more(t, 10)
	r.check(t)
	verdict(t, c)
}

// installNext makes hosts run the current source when their daemon next starts.
func installNext(t *testing.T, b *Bed) {
	t.Helper()
	next := filepath.Join(b.Out, "bin", "hamgr.next")
	build := exec.CommandContext(t.Context(), "go", "build", "-tags", "libvirt_dlopen", "-ldflags", "-X main.release=next", "-o", next, "github.com/hamgr/hamgr/cmd/hamgr")
	if text, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	if err := os.Rename(next, filepath.Join(b.Out, "bin", "hamgr")); err != nil { // those that run keep what they run
		t.Fatal(err)
	}
}

// upgraded reports whether all nodes are alive, and the given ones run the new hamgr.
func upgraded(s apiv1.Status, hosts ...string) bool {
	for _, n := range s.Nodes {
		if n.State != "alive" && n.State != "unknown" || slices.Contains(hosts, n.Name) && n.Version != "next" {
			return false
		}
	}
	return len(s.Nodes) > 0
}
