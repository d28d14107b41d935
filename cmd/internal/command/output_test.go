package command

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestMain sets a time zone other than UTC. A test cannot do that, because other goroutines may read the clock.
func TestMain(m *testing.M) {
	time.Local = time.FixedZone("CET", 3600)
	m.Run()
}

// TestZone checks that all times, including those inside messages, are shown in the user's time zone with its name.
func TestZone(t *testing.T) {
	n := newNode(t)
	at := time.Date(2026, 12, 31, 23, 30, 0, 0, time.UTC)
	e := core.Event{Index: 3, Time: at, Kind: core.GoSolo, Domain: "web1", Cause: "it is to run without a replica until 2026-12-31T23:30:00Z"}
	n.Answers["GET /v1/events"] = []any{[]core.Event{e}}
	n.Want(t, 0, "2027-01-01 00:30:00.000 CET   web1", "", "events")
	n.Want(t, 0, "without a replica until 2027-01-01 00:30:00 CET\n", "", "events")
	n.Want(t, 0, `"time": "2026-12-31T23:30:00Z"`, "", "events", "-o", "json")
	n.Answers["GET /v1/protections/web1/explain"] = []any{core.Explanation{Domain: "web1", Phase: core.Solo, Since: at, Next: "nothing until 2026-12-31T18:30:00-05:00: x", Events: []core.Event{e}}}
	n.Want(t, 0, "Next step: nothing until 2027-01-01 00:30:00 CET: x\n", "", "explain", "web1")
	n.Want(t, 0, "\n  2027-01-01 00:30:00.000 CET  solo", "", "explain", "web1")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Solo, 1, func(p *apiv1.ProtectionStatus) { p.Reason = e.Cause })}
	n.Want(t, 0, "until 2027-01-01 00:30:00 CET;", "", "status")
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeFailed, "try it after 2026-12-31T23:30:00.5Z", "closed since 2026-12-31T23:30:00Z")}
	n.Want(t, 1, "", "hamgr: closed since 2027-01-01 00:30:00 CET\n  try it after 2027-01-01 00:30:00 CET\n", "status")
}

func TestReportLeavesStandardOutputAlone(t *testing.T) {
	for format, want := range map[string]string{"table": "one\n", "json": "[1]\n"} {
		var out, errOut strings.Builder
		(&App{Out: &out, ErrOut: &errOut, Format: format}).Report([]int{1}, "one\n")
		if out.Len() > 0 || errOut.String() != want {
			t.Errorf("%s: got %q and %q, want only %q on standard error", format, &out, &errOut, want)
		}
	}
}
