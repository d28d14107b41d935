package alarm

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

// TestFormats checks that each receiver gets all notices that it supports, in its own format and in order, and rejects
// none.
func TestFormats(t *testing.T) {
	token := file(t, strict.Token+"\n")
	for kind, want := range map[string][]string{
		"doctor": {"type:compute.host.down", "type:hamgr.protection.solo", "type:hamgr.protection.protected",
			"type:hamgr.guest.trouble"},
		"doctor-southbound": {"type:compute.host.down", "type:hamgr.protection.solo", "type:hamgr.protection.protected",
			"type:hamgr.guest.trouble"},
		"vitrage": {"type:compute.host.down", "status:down type:hamgr.protection.solo",
			"status:up", "hamgr.test"},
		"masakari": {"event:STOPPED host_status:UNKNOWN", "event:STARTED"},
		"alertmanager": {"alertname:compute.host.down cluster:prod host:h1",
			"alertname:hamgr.protection.solo cluster:prod guest:web1 severity:major",
			"alertname:hamgr.protection.solo cluster:prod guest:web1 severity:major", "hamgr.guest.trouble"},
		"cloudevents": {"type:compute.host.down.begins", "type:hamgr.protection.solo.begins",
			"type:hamgr.protection.solo.ends", "type:hamgr.guest.trouble.message"},
		"webhook": {"id:compute.host.down/h1 text:prod: compute.host.down, web1 on h1",
			"id:hamgr.protection.solo/web1", "stage:ends", "type:hamgr.guest.trouble"},
		"chat": {"text:prod: compute.host.down, web1 on h1: no heartbeat from h1 for 253ms",
			"hamgr.protection.solo, web1", "solo is over, web1", "its watchdog fired"},
		"discord": {"content:prod: compute.host.down, web1 on h1", "parse:[]", "solo is over, web1",
			"its watchdog fired"},
		"teams": {"text:prod: compute.host.down, web1 on h1", "wrap:true", "solo is over, web1",
			"its watchdog fired"},
	} {
		receiver := strict.New(kind)
		srv := httptest.NewServer(news.Of(receiver))
		defer srv.Close()
		r, l := start(t, config.Receiver{Type: kind, URL: srv.URL + "/", TokenFile: token})
		for _, e := range []core.Event{
			hostDown(), event(core.Protect, "not alarming"), event(core.GoSolo, "h2 is silent"), event(core.Synced, ""),
			event(core.Trouble, "its watchdog fired"),
		} {
			r.Send(e)
		}
		r[0].add(Notice{Type: Test, Stage: Message, Host: "h3", Time: noon}.identified())
		news.Await(t, kind, func() bool {
			return len(receiver.Taken()) >= len(want) || strings.Contains(l.String(), "not delivered")
		})
		for i, v := range receiver.Taken() {
			if text := fmt.Sprint(v); i < len(want) && !matches(text, want[i]) {
				t.Errorf("%s, request %d: %s, want %s", kind, i, text, want[i])
			}
		}
		if l.String() != "" {
			t.Errorf("%s: got the log %s, want it empty", kind, l)
		}
	}
}

// TestAlertEnds checks that an alert keeps its labels when it is resolved, because Alertmanager identifies it by them.
func TestAlertEnds(t *testing.T) {
	began, _ := Of(event(core.CopyFound, "started by libvirt"))
	over, _ := Of(event(core.CopyGone, ""))
	s := destination{Cluster: "prod"}
	a, b := alertmanager(began, s).(alert), alertmanager(over, s).(alert)
	if fmt.Sprint(a.Labels) != fmt.Sprint(b.Labels) || !a.EndsAt.After(time.Now()) || !b.EndsAt.Equal(noon) ||
		!b.StartsAt.IsZero() {
		t.Errorf("got %+v and %+v, want an active and a resolved alert with equal labels", a, b)
	}
}
