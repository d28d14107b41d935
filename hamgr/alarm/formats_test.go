package alarm

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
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
		"doctor":            {"type:compute.host.down", "type:hamgr.protection.solo", "type:hamgr.protection.protected", "type:hamgr.guest.trouble"},
		"doctor-southbound": {"type:compute.host.down", "type:hamgr.protection.solo", "type:hamgr.protection.protected", "type:hamgr.guest.trouble"},
		"vitrage":           {"type:compute.host.down", "status:down type:hamgr.protection.solo", "status:up", "hamgr.test"},
		"masakari":          {"event:STOPPED host_status:UNKNOWN", "event:STARTED"},
		"alertmanager":      {"alertname:compute.host.down cluster:prod host:h1", "alertname:hamgr.protection.solo cluster:prod guest:web1 severity:major", "alertname:hamgr.protection.solo cluster:prod guest:web1 severity:major", "hamgr.guest.trouble"},
		"cloudevents":       {"type:compute.host.down.begins", "type:hamgr.protection.solo.begins", "type:hamgr.protection.solo.ends", "type:hamgr.guest.trouble.message"},
		"webhook":           {"id:compute.host.down/h1 text:prod: compute.host.down, web1 on h1", "id:hamgr.protection.solo/web1", "stage:ends", "type:hamgr.guest.trouble"},
		"chat":              {"text:prod: compute.host.down, web1 on h1: no heartbeat from h1 for 253ms", "hamgr.protection.solo, web1", "solo is over, web1", "its watchdog fired"},
		"discord":           {"content:prod: compute.host.down, web1 on h1", "parse:[]", "solo is over, web1", "its watchdog fired"},
		"teams":             {"text:prod: compute.host.down, web1 on h1", "wrap:true", "solo is over, web1", "its watchdog fired"},
	} {
		receiver := strict.New(kind)
		srv := httptest.NewServer(news.Of(receiver))
		defer srv.Close()
		r, l := start(t, config.Receiver{Type: kind, URL: srv.URL + "/", TokenFile: token})
		for _, e := range []core.Event{hostDown(), event(core.Protect, "not alarming"), event(core.GoSolo, "h2 is silent"), event(core.Synced, ""), event(core.Trouble, "its watchdog fired")} {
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
	if fmt.Sprint(a.Labels) != fmt.Sprint(b.Labels) || !a.EndsAt.After(time.Now()) || !b.EndsAt.Equal(noon) || !b.StartsAt.IsZero() {
		t.Errorf("got %+v and %+v, want an active and a resolved alert with equal labels", a, b)
	}
}

// TestMasakariFenced checks that Masakari is asked to evacuate a failed host only if that host is known to be powered
// off.
func TestMasakariFenced(t *testing.T) {
	n, _ := Of(hostDown())
	for fenced, want := range map[bool]string{false: "host_status:UNKNOWN", true: "host_status:NORMAL"} {
		if got := fmt.Sprint(masakari(n, destination{Receiver: config.Receiver{Fenced: fenced}})); !strings.Contains(got, want) {
			t.Errorf("fenced %t: got %s, want %q in it", fenced, got, want)
		}
	}
}

// TestMaintenance covers Masakari's status 409, which it returns for duplicates and for hosts that it has already
// evacuated.
func TestMaintenance(t *testing.T) {
	explanation := "Notification received from host h1 of type 'COMPUTE_HOST' is duplicate."
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, explanation, http.StatusConflict) }))
	defer srv.Close()
	s := newSender(destination{Receiver: config.Receiver{Type: "masakari", URL: srv.URL}}, slog.New(slog.DiscardHandler))
	n, _ := Of(hostDown())
	if err := s.try(t.Context(), n); err != nil {
		t.Errorf("it has the alarm: %v", err)
	}
	explanation = "Notification received from host h1 of type 'COMPUTE_HOST' is ignored as the host is already under maintenance."
	if err := s.try(t.Context(), n); !errors.Is(err, errRefused) || !strings.Contains(err.Error(), "--on_maintenance False") {
		t.Errorf("it ignores the alarm: %v", err)
	}
}
