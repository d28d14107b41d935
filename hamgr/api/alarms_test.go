package api

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

var _ localAlarms = (*alarm.Alarms)(nil)

// configured is the Alarms of a node with some receivers.
type configured struct {
	alarmsOf
	receivers []apiv1.AlarmReceiver
}

func (c configured) Receivers() []apiv1.AlarmReceiver { return c.receivers }

func (c configured) LastKnown(core.State) []apiv1.Alarm { return []apiv1.Alarm{{Stale: true}} }

func (c configured) Test(context.Context, string) (list []apiv1.AlarmTest) {
	for _, r := range c.receivers {
		list = append(list, apiv1.AlarmTest{Receiver: r.Name, Problem: r.Problem})
	}
	return list
}

// withReceivers returns a cluster with the managers h1 to h3, and two hosts without receivers.
func withReceivers(t *testing.T, receivers map[string][]apiv1.AlarmReceiver) *world {
	w := managed(t)
	for name, n := range w.nodes {
		n.server.Alarms = configured{alarmsOf{n}, receivers[name]}
	}
	return w
}

var (
	mailReceiver = apiv1.AlarmReceiver{Name: "mail smtp://a", Audience: "mail to ops@example.org"}
	chatReceiver = apiv1.AlarmReceiver{Name: "chat https://c", Audience: "chat"}
)

func TestAlarmProblems(t *testing.T) {
	failing, otherRelay := mailReceiver, mailReceiver
	failing.Problem, otherRelay.Name = "550 no such user", "mail smtp://b"
	type list = []apiv1.AlarmReceiver
	for name, c := range map[string]struct {
		h1, h2, h3 list
		want       string
	}{
		"no receivers at all": {},
		"different relays":    {list{mailReceiver}, list{mailReceiver}, list{otherRelay}, ""},
		"a new manager":       {list{mailReceiver}, list{mailReceiver}, nil, "h3 lacks alarm receivers"},
		"a second chat": {
			list{chatReceiver}, list{chatReceiver, chatReceiver}, list{chatReceiver, chatReceiver}, "h1 lacks alarm receivers",
		},
		"a closed mailbox": {
			list{mailReceiver}, list{failing}, list{mailReceiver}, "h2 cannot deliver alarms to mail smtp://a: 550",
		},
	} {
		w := withReceivers(t, map[string]list{"h1": c.h1, "h2": c.h2, "h3": c.h3})
		health, err := client.Get[apiv1.Health](t.Context(), w.client("h1"), "/v1/health")
		check.Must(t, err)
		if health.OK != (c.want == "") || !strings.Contains(health.Text, c.want) || len(health.Missing) > 0 {
			t.Errorf("%s: got %+v, want the problem %q, and nothing to wait for", name, health, c.want)
		}
	}
}

// TestAlarms checks that every node forwards the request to the leader, which delivers the alarms.
func TestAlarms(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	for _, n := range w.nodes {
		n.server.Alarms = alarmsOf{n}
	}
	var list []apiv1.Alarm
	if err := w.client("h1").Do(t.Context(), http.MethodGet, "/v1/alarms", nil, &list); err != nil || len(list) != 1 || list[0].ID != "h3" {
		t.Errorf("got the alarms %+v (%v), want only that of the leader h3", list, err)
	}
}

// alarmsOf is the Alarms of a node, which has active alarms only while it is the leader.
type alarmsOf struct{ *node }

func (a alarmsOf) Active() ([]apiv1.Alarm, bool) {
	return []apiv1.Alarm{{ID: a.name}}, a.IsLeader()
}

func (a alarmsOf) Test(_ context.Context, cause string) []apiv1.AlarmTest {
	return []apiv1.AlarmTest{{Receiver: a.name, Problem: cause}}
}
