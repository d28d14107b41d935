package alarm

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/problem"
)

// found returns the alarms that the state alone shows, by ID.
func found(s core.State) map[string]Notice { return notices(s, problem.Facts{Now: time.Now()}) }

// The exported evaluations agree with the alarms, even for a status from an older node, which has no list of problems.
func TestAllViewsReportAFault(t *testing.T) {
	for id, remarks := range map[string]core.Remarks{
		Degraded + "/web1":   {Degraded: "the cause"},
		Service + "/web1":    {ProbeFailed: "the cause"},
		OlderDisks + "/web1": {OlderDisks: "the cause"},
		Diverged + "/web1":   {Diverged: []string{"h3"}},
		Copy + "/web1/h3":    {Copies: []string{"h3"}},
		Rehearsal + "/web1":  {RehearsalFailed: "the cause"},
		Mismatch + "/web1":   {Mismatch: "the cause"},
		Together + "/web1":   {Together: "the cause"},
		Backup + "/web1":     {Backups: core.BackupHistory{Failed: "the cause"}},
	} {
		s := newAgreed(t).State().Clone()
		p := s.Protections["web1"]
		p.Remarks = remarks
		s.Protections["web1"] = p
		cause := found(s)[id].Cause
		if cause == "" {
			t.Errorf("got the alarms %v, want %s with a cause", found(s), id)
		}
		status := apiv1.Status{Index: s.Index, Leader: "h1", Protections: []apiv1.ProtectionStatus{{Protection: p}}}
		if health, err := status.Health(""); err != nil || health.OK || !strings.Contains(health.Text, cause) {
			t.Errorf("%s: got the health %q and %v, want %q", id, health.Text, err, cause)
		}
		e, err := core.Explain(s, core.View{
			Now: time.Now(), Alive: s.Hosts(),
			Dead:        func(string) (bool, string) { return false, "" },
			HostSilence: func(string) time.Duration { return 0 },
		}, "web1")
		if err != nil || strings.Contains(e.Next, "nothing to do") || !strings.Contains(e.Next, cause) {
			t.Errorf("%s: got the explanation %q and %v, want %q", id, e.Next, err, cause)
		}
	}
}

func TestAlarmsHaveTheSeverityOfTheirProblems(t *testing.T) {
	for kind, typ := range typeOf {
		if typ == Away { // only for a host that ran no protected guest
			typ = HostDown
		}
		if severities[typ] != kind.Severity() {
			t.Errorf("got %s for the alarm %s, want %s as for %s", severities[typ], typ, kind.Severity(), kind)
		}
	}
}
