package apiv1

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestWholeTextOfActions(t *testing.T) {
	type edits = []statusEdit
	start := func(s Status) *Action { return s.Protections[0].Actions.Start }
	startStale := func(s Status) *Action { return s.Protections[0].Actions.StartStale }
	unprotect := func(s Status) *Action { return s.Protections[0].Actions.Unprotect }
	off, dead := inPhase(core.Off), hostIn(1, "silent")
	depends := guestWith(func(p *ProtectionStatus) { p.Wait = core.Wait{Code: core.WaitDependency, For: "db"} })

	for name, c := range map[string]struct {
		edits
		action func(Status) *Action
		want   string
	}{
		"off, and waits": {edits{off, depends}, start, "yes h1: g will start without waiting for db"},
		"the graver warning stays": {
			edits{off, depends, dead, completeReplica}, start,
			"yes h2: h1 is unreachable, so g will boot on h2. Make sure that it is not running on h1",
		},
		"a clean stale copy": {
			edits{off, dead, withSpare(core.Spare{})}, startStale,
			"yes h2: g will boot from the stale copy on h2, and lose all writes after 1970-01-01T00:00:00Z. h1 must be powered off",
		},
		"a former host of a guest that runs": {edits{inPhase(core.Solo), withFormer("h2")}, unprotect, "yes : "},
		"a host that is up":                  {edits{hostDrained(1)}, func(s Status) *Action { return s.Nodes[0].Actions.Undrain }, "yes : "},
	} {
		if got := describeAction(c.action(assessedAfter(c.edits...))); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}

	if a := start(assessedAfter(off, dead)); a.Possible || a.Host != "" {
		t.Errorf("got %+v, want a refusal without a host", a)
	}
}

func TestRulesGetOnlyThePartsThatCanMatter(t *testing.T) {
	s := Status{Nodes: []NodeStatus{{Node: core.Node{Name: "h1"}}}, Parts: map[string][]core.PartRecord{"h1": {
		{Part: core.Part{Name: "healthy", Kind: core.StoragePart, Health: core.HealthOK}},
		{Part: core.Part{Name: "full", Kind: core.StoragePart, Health: core.HealthFull}},
		{Part: core.Part{Name: "shared", Kind: core.StoragePart, Health: core.HealthOK, Shared: true}},
		{Part: core.Part{Name: "bridge", Kind: core.NetworkPart, Health: core.HealthOK}},
	}}}
	var got []string
	for _, r := range s.newOfferer().State.Parts["h1"] {
		got = append(got, r.Name)
	}
	if want := strings.Fields("full shared bridge"); !slices.Equal(got, want) || s.Parts["h1"][0].Name != "healthy" {
		t.Errorf("got %q, want %q, and the status unchanged", got, want)
	}
}

func TestStartFromAReplicaOnFailedStorageWarns(t *testing.T) {
	for health, want := range map[core.Health]bool{core.HealthSlow: false, core.HealthFailed: true} {
		s := assessedAfter(inPhase(core.Off), completeReplica, hostIn(1, "silent"), withPart("h2", core.StoragePart, health))
		if start := s.Protections[0].Actions.Start; !start.Possible || strings.Contains(start.Warning, "may fail") != want {
			t.Errorf("%s: got %+v, want a warning about the storage: %t", health, *start, want)
		}
	}
}
