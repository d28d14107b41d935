package api

import (
	"context"
	"io"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/test/check"
)

// agentWithDisks gives one answer about a guest's disks.
type agentWithDisks struct {
	*fakeAgent
	disks apiv1.GuestDisks
	err   error
}

func (a agentWithDisks) Disks(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return a.disks, a.err
}

func TestStoppedGuestIsNotUnprotectedWithItsOverlay(t *testing.T) {
	overlay := apiv1.DiskFile{Target: "vda", Newest: "/disks/1/vda.qcow2", Own: true}
	deleted, users, snapshot := overlay, overlay, overlay
	deleted.Gone, users.Own, snapshot.Newest = true, false, "/disks/1/vda.snapshot"
	for name, c := range map[string]struct {
		disk                     apiv1.DiskFile
		running, off, copyShared bool
		err                      error
		refusal                  string
	}{
		"off":                  {disk: overlay, off: true, refusal: "are in overlays on h1"},
		"just stopped":         {disk: overlay, refusal: "are in overlays on h1"},
		"off, without answer":  {off: true, err: io.EOF, refusal: "may be in overlays on h1"},
		"running":              {disk: overlay, running: true},
		"without answer":       {err: io.EOF},
		"undefined":            {off: true, err: apiv1.ErrNoDomain},
		"a deleted overlay":    {disk: deleted, off: true},
		"the user's image":     {disk: users, off: true},
		"the user's snapshot":  {disk: snapshot, off: true},
		"copied, and no reply": {off: true, copyShared: true, err: io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "h1", "h1", "h2")
			disks := apiv1.GuestDisks{Running: c.running, Disks: []apiv1.DiskFile{c.disk}}
			w.nodes["h1"].server.Host = hoststest.Local(agentWithDisks{w.nodes["h1"].agent, disks, c.err})
			p := core.Protection{Order: core.Order{Domain: "web1", UUID: "u"}, Owner: core.Owner{Primary: "h1"}}
			p.Disks, p.Shared, p.CopyShared = true, "NFS", c.copyShared
			w.must(t, core.Command{Kind: core.Protect, Protection: &p})
			if c.off {
				w.must(t, core.Command{Kind: core.ShutDown, Domain: "web1", Generation: w.agreed.Protections["web1"].Generation})
			}

			_, err := w.client("h1").Unprotect(t.Context(), "web1", false)
			if c.refusal != "" {
				wantError(t, err, apiv1.CodeConflict, 4, c.refusal, "hamgr start web1")
				_, err = w.client("h1").Unprotect(t.Context(), "web1", true)
			}
			check.Must(t, err)
		})
	}
}

func TestDiskMoveIsFollowedThroughItsPause(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	w.nodes["h1"].agent.domains["web1"] = apiv1.DomainInfo{Name: "web1", State: "shut off"}
	w.nodes["h2"].agent.domains["web1"] = apiv1.DomainInfo{Name: "web1", State: "paused"}
	if host, err := w.nodes["h1"].server.hostOf(t.Context(), w.agreed, "web1"); host != "h2" || err != nil {
		t.Errorf("got %q and %v, want h2", host, err)
	}

	w.nodes["h3"].agent.domains["web1"] = w.nodes["h2"].agent.domains["web1"]
	_, err := w.nodes["h1"].server.hostOf(t.Context(), w.agreed, "web1")
	wantError(t, err, apiv1.CodeConflict, 4, "h2 (paused), h3 (paused)")
}

func TestWhichGuestsAreAskedForOverlays(t *testing.T) {
	own := apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda", Newest: "/disks/1/vda.own.qcow2", Own: true}}}
	for name, c := range map[string]struct {
		phase          core.Phase
		shared         string
		disks, refused bool
		err            error
	}{
		"off, over its own image": {phase: core.Off, disks: true, refused: true},
		"off, without disks":      {phase: core.Off},
		"protected, and local":    {phase: core.Protected, disks: true},
		"in a failover":           {phase: core.Recovering, shared: "NFS", disks: true},
		"a failed answer":         {phase: core.Protected, shared: "NFS", disks: true, err: io.EOF},
	} {
		w := newWorld(t, "h1", "h1")
		s := w.nodes["h1"].server
		s.Host = hoststest.Local(agentWithDisks{w.nodes["h1"].agent, own, c.err})
		p := core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h1", Phase: c.phase}}
		p.Disks, p.Shared = c.disks, c.shared
		if err := s.checkMergeable(t.Context(), p); (err != nil) != c.refused {
			t.Errorf("%s: got %v, want a refusal: %t", name, err, c.refused)
		}
	}
}

func TestStoppedGuestIsFoundOnlyByItsSingleDefinition(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	for i, host := range []string{"h2", "h3"} {
		w.nodes[host].agent.domains["web1"] = apiv1.DomainInfo{Name: "web1", State: "shut off"}
		got, err := w.nodes["h1"].server.hostOf(t.Context(), w.agreed, "web1")
		if want := []string{"h2", ""}[i]; got != want || (err == nil) != (want != "") {
			t.Errorf("%d definitions: got %q and %v, want %q", i+1, got, err, want)
		}
	}
}

func TestStoppedGuestIsFoundWhereItsProtectionEnded(t *testing.T) {
	for _, c := range []struct{ last, uuid, want string }{{"h3", "u", "h3"}, {"h3", "namesake", ""}, {"h1", "u", ""}} {
		w := newWorld(t, "h1", "h1", "h2", "h3")
		w.nodes["h2"].agent.domains["web1"] = apiv1.DomainInfo{Name: "web1", UUID: c.uuid, State: "shut off"}
		w.nodes["h3"].agent.domains["web1"] = apiv1.DomainInfo{Name: "web1", UUID: "u", State: "shut off"}
		st := w.agreed
		st.Ended = map[string]core.Ended{"web1": {UUID: "u", Primary: c.last}}
		if got, err := w.nodes["h1"].server.hostOf(t.Context(), st, "web1"); got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%+v: got %q and %v", c, got, err)
		}
	}
}
