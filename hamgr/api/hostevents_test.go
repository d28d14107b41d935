package api

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// newMonitored returns a cluster with the given policies.
func newMonitored(t *testing.T, policies config.HostEvents) *world {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	for _, n := range w.nodes {
		n.server.HostEvents = policies
	}
	return w
}

// doctors returns an event as Doctor's sample monitor sends it.
func doctors(host, status, id string, age time.Duration) apiv1.HostEvent {
	return apiv1.HostEvent{Time: time.Now().Add(-age).UTC().Format("2006-01-02T15:04:05.000000"), Type: "compute.host.down",
		Details: apiv1.HostEventDetails{Hostname: host, Status: status, Monitor: "monitor_sample", ID: id}}
}

// tell sends one event to h1, which is not the leader.
func (w *world) tell(t *testing.T, e apiv1.HostEvent) apiv1.HostEventResult {
	t.Helper()
	var out []apiv1.HostEventResult
	if err := w.client("h1").Do(t.Context(), http.MethodPut, "/events", []apiv1.HostEvent{e}, &out); err != nil || len(out) != 1 {
		t.Fatalf("%+v: got %+v (%v), want one result", e, out, err)
	}
	return out[0]
}

// reports returns the cluster's events that record the reports of monitors.
func (w *world) reports() (list []core.Event) {
	for _, e := range w.nodes["h3"].State().Events {
		if e.Kind == core.HostReported || e.Kind == core.ReportOver {
			list = append(list, e)
		}
	}
	return list
}

// TestHostEvents checks that each event is recorded once, whichever node receives it.
func TestHostEvents(t *testing.T) {
	w := newMonitored(t, config.HostEvents{"link.down": config.Ignore})
	w.set(func() { w.live["h2"] = alive })

	for i, c := range []struct {
		what      string
		e         apiv1.HostEvent
		done, why string
	}{
		{"an event", doctors("h2.example.com", "down", "1", 0), apiv1.EventNoted, ""},
		{"it comes again", doctors("h2", "down", "1", 0), apiv1.EventIgnored, "already reported at"},
		{"one that was late", doctors("h2", "down", "0", time.Minute), apiv1.EventIgnored, "a newer event"},
		{"another one", doctors("10.0.0.2", "down", "2", 0), apiv1.EventNoted, ""},
		{
			"somebody else says that it is over",
			apiv1.HostEvent{
				Type: "compute.host.down", Details: apiv1.HostEventDetails{Hostname: "h2", Status: "up", Monitor: "me"},
			},
			apiv1.EventIgnored, "--monitor monitor_sample",
		},
		{"its end", doctors("H2", "up", "2", 0), apiv1.EventNoted, ""},
		{"the end again", doctors("h2", "up", "3", 0), apiv1.EventIgnored, "no active report"},
		{"it begins again, with the same name", doctors("h2", "down", "2", 0), apiv1.EventNoted, ""},
		{"of somebody else's host", doctors("compute7", "down", "3", 0), apiv1.EventStranger, "there is no host compute7"},
		{"of another one", doctors("compute8", "down", "4", 0), apiv1.EventStranger, "there is no host compute8"},
		{
			"hamgr's own alarm",
			apiv1.HostEvent{Type: "hamgr.host.reported", Details: apiv1.HostEventDetails{Hostname: "h2"}},
			apiv1.EventIgnored, "hamgr's own",
		},
		{
			"another of its own",
			apiv1.HostEvent{
				Type: "compute.host.down", Details: apiv1.HostEventDetails{Hostname: "h2", Monitor: "vitrage", ID: "hamgr-17"},
			},
			apiv1.EventIgnored, "hamgr's own",
		},
		{
			"what nobody wants to know",
			apiv1.HostEvent{Type: "link.down", Details: apiv1.HostEventDetails{Hostname: "h2"}}, apiv1.EventIgnored,
			"host_events",
		},
	} {
		before := len(w.reports())
		got := w.tell(t, c.e)
		if got.Done != c.done || !strings.Contains(got.Why, c.why) || (got.Why == "") != (c.why == "") {
			t.Errorf("%d, %s: got %+v, want %q and the reason %q", i, c.what, got, c.done, c.why)
		}
		wantReport := c.done == apiv1.EventNoted || strings.Contains(got.Why, "compute7")
		if more := len(w.reports()) - before; (more == 1) != wantReport || more > 1 {
			t.Errorf("%d, %s: got %d new reports, want one only for a new event", i, c.what, more)
		}
	}

	if e := w.reports()[0]; e.Node != "h2" || e.Cause != "compute.host.down from monitor_sample (operator on h1)" {
		t.Errorf("got the report %+v, want one about h2 that names the monitor and the user", e)
	}
	w.set(func() { w.live["h1"] = silent })
	if got := w.tell(t, doctors("h1", "down", "9", 0)); got.Done != apiv1.EventIgnored ||
		!strings.Contains(got.Why, "h1 is unreachable") {
		t.Errorf("got %+v, want the event to be ignored because h1 is unreachable", got)
	}
}

// TestEventsDrain checks that a failing host is drained until its monitor reports a recovery, and only if its guests
// are as safe elsewhere.
func TestEventsDrain(t *testing.T) {
	w := newMonitored(t, config.HostEvents{"compute.host.down": config.Move})
	protected(t, w)
	id := 0
	down := func(host, why string) {
		t.Helper()
		id++
		got := w.tell(t, doctors(host, "down", fmt.Sprint(id), 0))
		n := w.nodes["h3"].State().Nodes[host]
		if want := why == ""; n.Drained != want || (got.Done == apiv1.EventDrained) != want ||
			!strings.Contains(got.Why, why) || want && got.Why != "" {
			t.Errorf("%s: got %+v and %+v, want a drain unless there is this reason against it: %q", host, got, n, why)
		}
	}

	w.set(func() { w.live["h2"] = "deaf" })
	down("h1", "h2 is deaf")
	w.set(func() { w.live["h2"] = alive })
	w.nodes["h3"].agent.backup = errors.New("no bridge br0")
	down("h1", "web1 would have no replica, because h3 is unsuitable: no bridge br0")
	w.nodes["h3"].agent.backup = nil
	down("h1", "")
	down("h2", "h1 is drained")
	if got, n := w.tell(t, doctors("h1", "up", "", 0)), w.nodes["h3"].State().Nodes["h1"]; n.Drained ||
		got.Done != apiv1.EventUndrained {
		t.Errorf("got %+v and %+v after the recovery, want an undrained host", got, n)
	}

	n := w.agreed.Nodes["h1"]
	n.Started = uint64(time.Now().Add(-time.Second).UnixNano())
	w.must(t, core.Command{Kind: core.RegisterNode, Node: &n})
	before := doctors("h1", "down", "1", 2*time.Second)
	before.Details.Monitor = "vitrage"
	if got := w.tell(t, before); got.Done != apiv1.EventNoted ||
		got.Why != "its guests are not moved: hamgr on h1 has restarted since the event" {
		t.Errorf("got %+v, want no drain for an event from before the restart", got)
	}
	late := doctors("h1", "down", "1", 2*freshFor)
	late.Details.Monitor = "another"
	if got := w.tell(t, late); got.Done != apiv1.EventNoted || got.Why != "its guests are not moved: the event is 10m0s old" {
		t.Errorf("got %+v, want no drain for an old event", got)
	}
}

// TestDeadHost checks that guests fail over immediately if that loses nothing. The others are moved as in any drain.
func TestDeadHost(t *testing.T) {
	w := newMonitored(t, config.HostEvents{"*": config.Dead})
	guest := func(name string, mode core.Mode, primary, backup string) {
		w.must(t, core.Command{
			Kind: core.Protect,
			Protection: &core.Protection{
				Order: core.Order{Domain: name, UUID: name, Mode: mode, Disks: true},
				Owner: core.Owner{Primary: primary, Backup: backup},
			},
		})
	}
	guest("web1", core.Buffer, "h1", "h2")
	guest("fast", core.Checkpoint, "h1", "h2")
	guest("booted", core.ModeRestart, "h1", "h2")
	guest("deaf", core.Buffer, "h1", "h2")
	guest("elsewhere", core.Buffer, "h2", "h1")
	guest("new", core.Buffer, "h1", "h2")
	for name, p := range w.agreed.Protections {
		if name != "new" {
			w.must(t, core.Command{Kind: core.Synced, Domain: name, Generation: p.Generation})
		}
	}
	w.must(t, core.Command{
		Kind: core.Degraded, Domain: "deaf", Generation: w.agreed.Protections["deaf"].Generation,
		Cause: "its input is not copied",
	})

	if got := w.tell(t, doctors("h1", "down", "1", 0)); got.Done != apiv1.EventDead || got.Why != "" {
		t.Fatalf("got %+v, want the host to be declared dead", got)
	}
	st := w.nodes["h3"].State()
	for name, p := range st.Protections {
		if moved := p.Phase == core.Recovering && p.Primary == "h2"; moved != (name == "web1") {
			t.Errorf("%s: got %+v, want only web1 to fail over to h2", name, p.Owner)
		}
	}
	if n := st.Nodes["h1"]; !n.Drained || !n.Reported {
		t.Errorf("got %+v, want a host that is drained because of a report", n)
	}
}

// TestTooManyHostEvents checks that a monitor which floods the API does not push the other events out of the log.
func TestTooManyHostEvents(t *testing.T) {
	w := newMonitored(t, config.HostEvents{"compute.host.down": config.Move})
	w.tell(t, doctors("h1", "down", "", 0))
	for i := range maxEventsPerMinute + 5 {
		w.tell(t, doctors("h2", "down", fmt.Sprint(i), 0))
	}
	if n := len(w.reports()); n != maxEventsPerMinute {
		t.Errorf("got %d reports, want %d", n, maxEventsPerMinute)
	}
	if got := w.tell(t, doctors("h1", "up", "", 0)); got.Done != apiv1.EventUndrained {
		t.Errorf("got %+v for the recovery of h1, want it to be undrained despite the rate limit", got)
	}
}

func TestHostThatIsDownIsNotCalledBackInService(t *testing.T) {
	for _, state := range []string{alive, silent} {
		w := newMonitored(t, config.HostEvents{"compute.host.down": config.Move})
		w.tell(t, doctors("h1", "down", "1", 0))
		w.set(func() { w.live["h1"] = state })
		got := w.tell(t, doctors("h1", "up", "", 0))
		if got.Done != apiv1.EventUndrained || strings.Contains(got.Why, "still down") != (state == silent) {
			t.Errorf("%s: got %+v after a monitor's report", state, got)
		}

		for _, verb := range []string{"drain", "undrain"} {
			check.Must(t, post(t, w.client("h3"), "/v1/nodes/h1/"+verb, nil, nil))
			e := w.agreed.Events[len(w.agreed.Events)-1]
			if strings.HasSuffix(e.Cause, "; h1 is still down") != (state == silent && verb == "undrain") {
				t.Errorf("%s: got %+v after hamgr %s", state, e, verb)
			}
		}
	}
}
