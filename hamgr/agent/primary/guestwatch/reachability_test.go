package guestwatch

import (
	"log/slog"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/health/guestnet"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

func TestGuestReadsTheFindingsOfItsNetworks(t *testing.T) {
	bridge.NewHost(t)
	r := NewReachability(newNode(core.State{}), "g1", slog.New(slog.DiscardHandler))
	w := reachWatch{Guest: "g1"}
	var p core.Protection
	p.Backup = "h2"
	for _, step := range []struct {
		found       guestnet.Findings
		own, backup string
	}{
		{guestnet.Findings{Unheard: "no probes"}, "no probes", ""},
		{guestnet.Findings{Heard: true, Backup: "would fail"}, "", "a failover to h2 would fail"},
		{guestnet.Findings{Unheard: "no probes"}, "", ""}, // The other hosts may be the ones that have changed.
	} {
		r.node.Networks = func(guest, backup string) guestnet.Findings {
			return map[string]guestnet.Findings{"g1 h2": step.found}[guest+" "+backup]
		}
		own, err := r.checkReach(t.Context(), &w, p)
		check.Must(t, err)
		if backup := r.BackupProblem("h2") + r.BackupProblem("h3"); own != step.own || backup != step.backup {
			t.Errorf("%+v: got %q and %q, want %q and %q", step.found, own, backup, step.own, step.backup)
		}
	}
}

// fixedCluster is a cluster whose state never changes.
type fixedCluster struct {
	node.Cluster
	state core.State
}

func (c fixedCluster) State() core.State { return c.state }

func newNode(s core.State) *node.Node {
	return &node.Node{Config: node.Config{Name: "h1"}, Cluster: fixedCluster{state: s}}
}

func TestFailedCheckRaisesDoubtButNoAlarm(t *testing.T) {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer host.Close()
	r := NewReachability(newNode(core.State{}), "unknown", slog.New(slog.DiscardHandler))
	r.node.Libvirt = host
	before := r.Doubt()
	_, err = r.checkReach(t.Context(), new(reachWatch), core.Protection{})
	if before != "" || r.Doubt() == "" || r.Problem() != "" {
		t.Errorf("got the doubts %q and %q and the problem %q after %v, want only the second doubt",
			before, r.Doubt(), r.Problem(), err)
	}
}

func TestFaultOfAHostIsNotRepeatedForItsGuests(t *testing.T) {
	g1 := []string{"g1"}
	for name, c := range map[string]struct {
		part   core.Part
		hidden bool
	}{
		"its network":           {core.Part{Kind: core.NetworkPart, Health: core.HealthFailed, Guests: g1}, true},
		"its replica's network": {core.Part{Kind: core.NetworkPart, Health: core.HealthFailed, Replicas: g1}, true},
		"another network":       {core.Part{Kind: core.NetworkPart, Health: core.HealthFailed}, false},
		"a doubtful network":    {core.Part{Kind: core.NetworkPart, Health: core.HealthUnknown, Guests: g1}, false},
		"its disk":              {core.Part{Kind: core.StoragePart, Health: core.HealthFailed, Guests: g1}, false},
	} {
		t.Run(name, func(t *testing.T) {
			parts := map[string][]core.PartRecord{"h1": {{Part: c.part}}, "h2": {{Part: c.part}}}
			r := NewReachability(newNode(core.State{Parts: parts}), "g1", slog.New(slog.DiscardHandler))
			r.problem.Store("no carrier")
			r.backup.Store(&backupFinding{"h2", "no carrier"})
			if own, backup := r.Problem(), r.BackupProblem("h2"); (own == "") != c.hidden || (backup == "") != c.hidden {
				t.Errorf("got the problems %q and %q, want them hidden: %t", own, backup, c.hidden)
			}
			if r.Doubt() == "" {
				t.Error("got no doubt, want one so that a failing probe does not reset the guest")
			}
		})
	}
}
