package clustertest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// recorder collects the failures that a Cluster reports.
type recorder struct{ failures string }

func (r *recorder) Helper()                           {}
func (r *recorder) Errorf(format string, args ...any) { r.failures += fmt.Sprintf(format, args...) }
func (r *recorder) Fatalf(format string, args ...any) { r.Errorf(format, args...) }

func protected(t Test) *Cluster {
	c := New(t, "h1", "h2")
	c.Protect(core.Order{Domain: "g1", UUID: "u"}, "h1", "h2")
	return c
}

func TestCommandsTakeTheLeadersSteps(t *testing.T) {
	c := protected(t)
	c.Do("g1", core.Command{Kind: core.FailOver})
	if p := c.Guest("g1"); p.Primary != "h2" || !p.Provisional || p.Since.IsZero() {
		t.Errorf("got %+v, want a provisional failover to h2, with its time", p)
	}

	old := core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: "h1", ID: "h1", Addr: "h1", RunID: "old"}}
	if err := c.Propose(t.Context(), old); !errors.Is(err, core.ErrOlderHost) {
		t.Errorf("got %v, want a refusal because h1 is below MinLevel", err)
	}
}

func TestLogEntryIsNotRewritten(t *testing.T) {
	c := protected(t)
	c.ClearProposed()
	err := c.Apply(core.Command{Kind: core.FailOver, Domain: "g1", Generation: 1})
	if p := c.Guest("g1"); err != nil || p.Primary != "h2" || p.Provisional || p.Since.IsZero() || c.Proposed() != nil {
		t.Errorf("got %v, %+v and the proposals %v, want only a final failover, with its time", err, p, c.ProposedKinds())
	}
}

func TestStubRecordsAndFailsInTurn(t *testing.T) {
	calls, kinds := 0, []core.Kind{core.Synced, core.Move, core.GoSolo, core.Start}
	s := &Stub{OnPropose: func(core.Command) { calls++ }}
	for i, want := range []error{nil, core.ErrWrongPhase, core.ErrBadCommand, core.ErrBadCommand} {
		if err := s.Propose(t.Context(), core.Command{Kind: kinds[i]}); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", kinds[i], err, want)
		}
		if i == 0 {
			s.Fail(core.ErrWrongPhase, core.ErrBadCommand)
		}
	}
	if got := s.ProposedKinds(); !slices.Equal(got, kinds) || calls != len(kinds) {
		t.Errorf("got %v and %d calls, want %v and a call for each", got, calls, kinds)
	}
}

func TestFailuresAreReported(t *testing.T) {
	for want, do := range map[string]func(*Cluster){
		"restored g1: ": func(c *Cluster) { c.Do("g1", core.Command{Kind: core.Restored}) },
		"no leader": func(c *Cluster) {
			c.Fail(errors.New("no leader"))
			c.Do("g1", core.Command{Kind: core.GoSolo})
		},
		"": func(c *Cluster) { // The test has asked for an illegal state.
			c.Edit("g1", func(p *core.Protection) { p.OutputFenced = false })
			c.Do("g1", core.Command{Kind: core.Move})
		},
	} {
		r := &recorder{}
		if do(protected(r)); !strings.Contains(r.failures, want) || want == "" && r.failures != "" {
			t.Errorf("got the failures %q, want %q", r.failures, want)
		}
	}
}

func TestWatchersSeeEachChangeAndKeepTheirState(t *testing.T) {
	c := protected(t)
	before := c.State()
	edits, stop := c.Watch()
	c.Edit("g1", func(p *core.Protection) { p.Autostart = true })
	if len(edits) != 1 || !c.Guest("g1").Autostart || before.Protections["g1"].Autostart {
		t.Errorf("got %d pulses and %+v, want one pulse and an edit of only the new state", len(edits), c.Guest("g1").Order)
	}

	commands, _ := c.Watch()
	stop()
	c.Do("g1", core.Command{Kind: core.GoSolo})
	if len(commands) != 1 || len(c.watchers) != 1 {
		t.Errorf("got %d pulses and %d watchers, want one each", len(commands), len(c.watchers))
	}
}
