package agent

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestUnreportedReleaseRefusesReplica(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, node.RecordRelease(dir, "u"))
	config := node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: dir, Releases: node.NewReleases(dir), Log: slog.New(slog.DiscardHandler),
	}
	check.Must(t, config.Releases.Load())
	a := New(node.New(config, noCluster{}))
	close(a.ready)
	err := a.CanTake(t.Context(), apiv1.GuestNeeds{Domain: "g1", UUID: "u"})
	if err == nil || !strings.Contains(err.Error(), "outside the cluster's control") {
		t.Errorf("got %v, want a refusal that names the release", err)
	}
}

func TestDivergedDefinitionOutlivesProtection(t *testing.T) {
	p := core.Protection{
		Order:   core.Order{Domain: "g1", UUID: "u"},
		Owner:   core.Owner{Primary: "h2", Phase: core.Solo, Generation: 4},
		Remarks: core.Remarks{Diverged: []string{"h1"}},
	}
	s := core.State{Protections: map[string]core.Protection{"g1": p}}
	check.Must(t, core.Apply(&s, 1, core.Command{Kind: core.Unprotect, Domain: "g1"}))
	for host, want := range map[string]protocol.Definition{"h1": protocol.LeaveIt, "h3": protocol.AskOwner} {
		if got, _ := protocol.DefinitionOf(host, "u", true, s); got != want {
			t.Errorf("%s: got %v, want %v", host, got, want)
		}
	}
}
