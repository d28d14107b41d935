package cluster

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestNodeReport(t *testing.T) {
	n := newNode(t)
	result := func(done, why string) []apiv1.HostEventResult {
		return []apiv1.HostEventResult{{Type: "compute.host.down", Hostname: "h2", Done: done, Why: why}}
	}
	n.Answers["POST /v1/events"] = []any{
		result(apiv1.EventDrained, ""), result(apiv1.EventNoted, "its guests stay: h3 is silent"), result(apiv1.EventStranger, "there is no host h2 in this cluster"), result(apiv1.EventUndrained, ""),
	}
	n.Want(t, 0, "h2 is drained\n", "", "node", "report", "h2", "--failing", "--cause", "fan 3 stands still")
	n.Want(t, 0, "h2: alarm receivers are notified; its guests stay: h3 is silent\n", "", "node", "report", "h2", "--failing")
	n.Want(t, 3, "", "there is no host h2 in this cluster", "node", "report", "h2", "--failing")
	n.Want(t, 2, "", "missing argument", "node", "report")
	n.Want(t, 0, "h2 is back in service\n", "", "node", "report", "h2", "--recovered")
	n.Want(t, 2, "", "give --failing or --recovered", "node", "report", "h2")
}

func TestRecoveredHostThatIsStillDown(t *testing.T) {
	got := describeEventResult(apiv1.HostEventResult{Hostname: "h2", Done: apiv1.EventUndrained, Why: "it is still down"})
	if want := "h2 is no longer drained, but it is still down"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReportSaysWhyAHostIsNotDrained(t *testing.T) {
	got := describeEventResult(apiv1.HostEventResult{Hostname: "h2", Done: apiv1.EventNoted, Why: "its guests are not moved"})
	if want := "h2: alarm receivers are notified; its guests are not moved"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
