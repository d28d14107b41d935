package api

import (
	"net/http"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// firewalls are fw1, which runs on h1, and copies of it on h2 and h3, one of them unfit in a way.
func firewalls(t *testing.T) *world {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	w.upgrade(t)
	guest := func(name string, running bool, cards ...core.NetworkCard) DomainInfo {
		state := map[bool]string{true: "running", false: "shut off"}[running]
		return DomainInfo{Name: name, UUID: name, Running: running, State: state, Cards: cards}
	}
	lan := func(mac string) core.NetworkCard { return core.NetworkCard{MAC: mac, Network: "lan"} }
	wan := func(mac string) core.NetworkCard { return core.NetworkCard{MAC: mac, Network: "wan"} }
	w.nodes["h1"].agent.domains = map[string]DomainInfo{"fw1": guest("fw1", true, lan("52:54:00:00:00:01"), wan("52:54:00:00:01:01"))}
	w.nodes["h2"].agent.domains = map[string]DomainInfo{
		"fw2":     guest("fw2", false, lan("52:54:00:00:00:02"), wan("52:54:00:00:01:02")),
		"crossed": guest("crossed", false, wan("52:54:00:00:01:03"), lan("52:54:00:00:00:03")),
		"same":    guest("same", false, lan("52:54:00:00:00:01"), wan("52:54:00:00:01:04")),
		"macvtap": guest("macvtap", false, lan("52:54:00:00:00:05"), core.NetworkCard{MAC: "52:54:00:00:01:05"}),
		"one":     guest("one", false, lan("52:54:00:00:00:06")),
		"none":    guest("none", false),
		"twice":   guest("twice", false, lan("52:54:00:00:00:07"), wan("52:54:00:00:01:07")),
	}
	w.nodes["h3"].agent.domains = map[string]DomainInfo{"twice": w.nodes["h2"].agent.domains["twice"]}
	return w
}

func (w *world) scale(t *testing.T, method, path string, in any) (g client.ScaleGroup, err error) {
	t.Helper()
	err = w.client("h2").Do(t.Context(), method, path, in, &g)
	return g, err
}

// TestScaleCreate: a group is what the hosts say of its guests, and its members can be ordered about by name.
func TestScaleCreate(t *testing.T) {
	w := firewalls(t)
	w.nodes["h1"].agent.scale = map[string]client.ScaleStats{"fw1": {Flows: 7}}
	g, err := w.scale(t, http.MethodPost, "/v1/scale-groups", client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2"}, Own: map[string][]string{"fw2": {" 192.0.2.7"}}})
	if err != nil {
		t.Fatal(err)
	}
	fw2 := g.Members[1]
	if fw2.Node != "h2" || !slices.Equal(fw2.MACs, []string{"52:54:00:00:00:02", "52:54:00:00:01:02"}) || !slices.Equal(fw2.Own, []string{"192.0.2.7"}) || g.Watch.Minutes() != 5 {
		t.Errorf("%+v", g)
	}
	if x := g.Members[0].Stats; x == nil || x.Flows != 7 || g.Members[0].Share != 100 {
		t.Errorf("%+v", g.Members[0])
	}
	g, err = w.scale(t, http.MethodPatch, "/v1/scale-groups/fw", client.ScaleRequest{Serve: []string{"fw2"}, Replace: true, DeadlineSeconds: 60})
	if err != nil || !slices.Equal(g.Serve, []int{1}) || !g.Replacing || g.Deadline.IsZero() || g.Waits != "fw2 is not running yet" {
		t.Errorf("%+v, %v", g, err)
	}
	_, err = w.scale(t, http.MethodPatch, "/v1/scale-groups/fw", client.ScaleRequest{More: 2})
	wantError(t, err, CodeBadRequest, 2, "members by 2")
	_, err = w.scale(t, http.MethodPatch, "/v1/scale-groups/fw", client.ScaleRequest{More: 1})
	wantError(t, err, "wrong-phase", 4, "is still in progress")
	_, err = w.scale(t, http.MethodDelete, "/v1/scale-groups/fw", nil)
	wantError(t, err, "wrong-phase", 4, "2 members of", "would all answer")
	if g, err = w.scale(t, http.MethodPatch, "/v1/scale-groups/fw", client.ScaleRequest{}); err != nil || !slices.Equal(g.Serve, []int{0}) {
		t.Errorf("taken back: %+v, %v", g, err)
	}
}

// TestScaleRefused: one clear error, and no guest is touched.
func TestScaleRefused(t *testing.T) {
	w := firewalls(t)
	second := 0
	before := w.agreed.Index
	for _, c := range []struct {
		q     client.ScaleCreateRequest
		code  string
		exit  int
		words []string
	}{
		{client.ScaleCreateRequest{Group: "-x", Members: []string{"fw1", "fw2"}}, CodeBadRequest, 2, []string{`"-x" is not a valid name`}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1"}}, CodeBadRequest, 2, []string{"2 to 8 members, got 1"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2"}, WatchSeconds: &second}, CodeBadRequest, 2, []string{"watch time of 0 s"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2"}, Own: map[string][]string{"fw3": {"::1"}}}, CodeBadRequest, 2, []string{"fw3", "not a member"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2"}, Own: map[string][]string{"fw2": {"fw2.example"}}}, CodeBadRequest, 2, []string{`"fw2.example"`}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2"}, ClientSide: "dmz"}, CodeBadRequest, 2, []string{"fw1 is not on dmz", "lan, wan"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2"}, ClientSide: "lan", Own: map[string][]string{"fw1": {"192.0.2.1"}}}, CodeBadRequest, 2,
			[]string{"fw2 uses NAT", "--own fw2=ADDRESS"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2"}, Own: map[string][]string{"fw1": {"::1"}, "fw2": {"0::1"}}}, CodeBadRequest, 2,
			[]string{"::1 is given as an own address of both fw1 and fw2"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2"}, Least: 1, Most: 3}, "bad-command", 2, []string{"1 to 3 active members for a group of 2"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw2", "fw1"}}, CodeConflict, 4, []string{"fw2 is not running; it is defined on h2 (shut off)"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw9"}}, CodeNotFound, 3, []string{`"fw9"`, "virt-clone"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "twice"}}, CodeConflict, 4, []string{"both h2 and h3"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "fw2", "fw2"}}, CodeConflict, 4, []string{"fw2 is listed twice"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "crossed"}}, CodeRefused, 1, []string{"lan, wan", "wan, lan"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "one"}}, CodeRefused, 1, []string{"lan, wan", "one on lan"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "none"}}, CodeRefused, 1, []string{"none has no network card"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "same"}}, CodeRefused, 1, []string{"same MAC", "virt-clone"}},
		{client.ScaleCreateRequest{Group: "fw", Members: []string{"fw1", "macvtap"}}, CodeRefused, 1, []string{"macvtap, SR-IOV"}},
	} {
		_, err := w.scale(t, http.MethodPost, "/v1/scale-groups", c.q)
		wantError(t, err, c.code, c.exit, c.words...)
	}
	if len(w.agreed.ScaleGroups) > 0 || w.agreed.Index > before+1 { // one was refused by core
		t.Errorf("%+v", w.agreed.ScaleGroups)
	}
	_, err := w.scale(t, http.MethodGet, "/v1/scale-groups/fw", nil)
	wantError(t, err, CodeNotFound, 3, "scale group fw does not exist")
}
