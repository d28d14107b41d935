package cluster

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestAlarmCommands(t *testing.T) {
	n := newNode(t)
	since := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	n.Answers["GET /v1/alarms"] = []any{[]apiv1.Alarm{}, []apiv1.Alarm{{Type: "hamgr.protection.solo", Severity: "MAJOR", Since: since, Guest: "web1", Host: "h1", Cause: "h2 is silent"}}}
	n.Want(t, 0, "no active alarms\n", "", "alarm", "list")
	n.Want(t, 0, since.Format(command.TimeLayout)+"  MAJOR     hamgr.protection.solo  web1   h1    h2 is silent\n", "", "alarm", "list")
	n.Want(t, 0, `"guest": "web1"`, "", "alarm", "list", "-o", "json")
	n.Answers["POST /v1/alarms/test"] = []any{
		[]apiv1.AlarmTest{}, []apiv1.AlarmTest{{Receiver: "webhook http://a"}},
		[]apiv1.AlarmTest{{Receiver: "webhook http://a"}, {Receiver: "vitrage http://b", Problem: "it answers 401 Unauthorized"}},
	}
	n.Want(t, 1, "", "no receiver of alarms is configured\n  on all hosts, set alarms in", "alarm", "test")
	n.Want(t, 0, "webhook http://a  accepted  -\n", "", "alarm", "test")
	n.Want(t, 1, "vitrage http://b  FAILED    it answers 401 Unauthorized\n", "1 of 2 tests failed", "alarm", "test")
}
