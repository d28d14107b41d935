package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestGuestMemory(t *testing.T) {
	type answers = map[string][]apiv1.HostGuest
	running := func(names ...string) (list []apiv1.HostGuest) {
		for _, name := range names {
			list = append(list, apiv1.HostGuest{Domain: name, UUID: name, Running: true})
		}
		return list
	}
	protecting := func(name string) map[string]core.Protection {
		return map[string]core.Protection{name: {Order: core.Order{UUID: name}}}
	}
	st := core.State{Nodes: map[string]core.Node{"h1": {}, "h2": {}}, Protections: protecting("was-protected")}
	var m guestMemory
	step := func(what string, a answers, want string) {
		t.Helper()
		var names []string
		for _, g := range m.update(st, a) {
			names = append(names, g.Domain)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: got %q, want %q", what, got, want)
		}
	}
	off := apiv1.HostGuest{Domain: "a", UUID: "a"}

	step("all answer", answers{"h1": append(running("a", "b", "c", "was-protected"), apiv1.HostGuest{UUID: "off"})}, "")
	st.Protections = nil
	step("h1 is down", answers{"h2": {off}}, "a b c")
	step("b runs on h2", answers{"h2": running("b")}, "a c")
	st.Protections = protecting("c")
	step("c is protected", answers{"h2": nil}, "a")
	step("h1 is back", answers{"h1": running("d"), "h2": nil}, "")
	step("h1 is down again", answers{"h2": nil}, "d")
	delete(st.Nodes, "h1")
	step("h1 is removed", answers{"h2": nil}, "")
}

func TestLastKnownGuests(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	w.nodes["h2"].agent.guests = []apiv1.HostGuest{{Domain: "build", Node: "h2", UUID: "u", Running: true}}
	list := func(query string) (texts []string) {
		guests, err := client.Get[[]apiv1.HostGuest](t.Context(), w.client("h1"), "/v1/guests"+query)
		check.Must(t, err)
		for _, g := range guests {
			texts = append(texts, fmt.Sprint(g.Domain, " ", g.Verdict.Text))
		}
		return texts
	}
	for range 20 { // A busy host may respond too late.
		if len(list("")) > 0 {
			break
		}
	}
	w.set(func() { w.live["h2"] = silent })
	w.nodes["h2"].failRoutes(t, "/v1/agent/guests")
	if got := list(""); len(got) > 0 {
		t.Errorf("got %q, want only the guests of hosts that respond", got)
	}
	if got, want := list("?last-known"), []string{"build may be down (unprotected)"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestGuestThatRunsElsewhereIsForgottenDespiteAnOldDefinition(t *testing.T) {
	st := core.State{Nodes: map[string]core.Node{"h1": {}, "h2": {}}}
	runs, defined := apiv1.HostGuest{Domain: "a", UUID: "a", Running: true}, apiv1.HostGuest{Domain: "a", UUID: "a"}
	var m guestMemory
	m.update(st, map[string][]apiv1.HostGuest{"h1": {runs}})
	if got := m.update(st, map[string][]apiv1.HostGuest{"h2": {runs, defined}}); len(got) > 0 {
		t.Errorf("got %+v, want nothing", got)
	}
}
