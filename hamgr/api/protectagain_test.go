package api

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestProtectAfterStart checks that a repeated protect keeps the existing options, and needs consent before the guest
// would use outdated disks.
func TestProtectAfterStart(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	at := w.nodes["h2"].agent
	at.domains["web1"] = running("web1")
	order := core.Order{Domain: "web1", UUID: "u", Mode: core.Checkpoint, Input: true, Disks: true}
	w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{Order: order, Owner: core.Owner{Primary: "h2", Backup: "h3"}}})
	w.must(t, core.Command{Kind: core.ShutDown, Domain: "web1", Generation: 1})
	w.must(t, core.Command{Kind: core.Started, Domain: "web1", Generation: 2})
	w.must(t, core.Command{Kind: core.Assign, Domain: "web1", Generation: 2, Backup: "h3"})

	var p core.Protection
	q := apiv1.ProtectRequest{Domain: "web1", Mode: core.Buffer, OnLoss: core.OnLossStop}
	if err := post(t, w.client("h1"), "/v1/protections", q, &p); err != nil || p.Backup != "h3" || p.Mode != core.Checkpoint || p.WantedMode != "" {
		t.Errorf("got %+v (%v), want the backup host h3 and the unchanged mode", p, err)
	}
	at.older = "/images/web1.qcow2"
	wantError(t, post(t, w.client("h1"), "/v1/protections", q, &p), apiv1.CodeOlderDisks, 4, "would use outdated disks", "--lose-newer-writes")
	q.LoseNewer = true
	if err := post(t, w.client("h1"), "/v1/protections", q, &p); err != nil || at.older != "" || p.DisksSince != p.Generation {
		t.Errorf("got %+v (%v) with consent, want the older disks to become the newest", p, err)
	}
}

func TestProtectAgainChangesOnlyWhatDiffers(t *testing.T) {
	for name, c := range map[string]struct {
		has     core.Order
		request apiv1.ProtectRequest
	}{
		"mode":    {core.Order{Mode: core.Checkpoint}, apiv1.ProtectRequest{Mode: core.Checkpoint}},
		"on-loss": {core.Order{Mode: core.Buffer, OnLoss: core.OnLossRestart}, apiv1.ProtectRequest{OnLoss: core.OnLossRestart}},
		"traffic": {core.Order{Mode: core.Buffer, Unbuffered: []string{"bfd"}}, apiv1.ProtectRequest{Unbuffered: []string{"bfd"}}},
		"group":   {core.Order{Mode: core.Buffer, AntiAffinity: "web"}, apiv1.ProtectRequest{AntiAffinity: "web"}},
		"consent": {core.Order{Mode: core.Buffer, Accept: []string{"clock"}}, apiv1.ProtectRequest{Accept: []string{"clock"}}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "h1", "h1", "h2", "h3")
			state := w.nodes["h1"].server.Cluster.State
			for guest, order := range map[string]core.Order{"same": c.has, "differs": {Mode: core.Buffer}} {
				q := c.request
				q.Domain, order.Domain, order.UUID = guest, guest, guest
				w.set(func() { w.nodes["h2"].agent.domains[guest] = running(guest) })
				p := core.Protection{Order: order, Owner: core.Owner{Primary: "h2", Backup: "h3"}}
				protect := core.Command{Kind: core.Protect, Protection: &p}
				if order.OnLoss == core.OnLossRestart {
					protect.Definition = "sealed"
				}
				w.must(t, protect)
				generation := func() uint64 { return state().Protections[guest].Generation }
				w.must(t, core.Command{Kind: core.ShutDown, Domain: guest, Generation: generation()})
				w.must(t, core.Command{Kind: core.Started, Domain: guest, Generation: generation()})
				w.must(t, core.Command{Kind: core.Assign, Domain: guest, Generation: generation(), Backup: "h3"})

				before := state().Index
				err := post(t, w.client("h1"), "/v1/protections", q, new(core.Protection))
				if changed := state().Index != before; err != nil || changed != (guest == "differs") {
					t.Errorf("%s: got %v, and a change: %t", guest, err, changed)
				}
				q.CopyShared = true
				if err := post(t, w.client("h1"), "/v1/protections", q, new(core.Protection)); err == nil {
					t.Errorf("%s: a change of a fixed option was accepted", guest)
				}
			}
		})
	}
}

func TestRepeatedCopySharedKeepsTheConsentToNetworkDisks(t *testing.T) {
	both, clock := []string{core.RiskBlockDevice, core.RiskClock}, []string{core.RiskClock}
	for name, c := range map[string]struct {
		copyShared   bool
		accept, want []string
	}{"with the flag": {true, clock, both}, "only the flag": {true, nil, both}, "without it": {false, clock, clock}} {
		w := newWorld(t, "h1", "h1", "h2", "h3")
		w.nodes["h2"].agent.domains["web1"] = running("web1")
		order := core.Order{Domain: "web1", UUID: "u", Mode: core.Buffer, Shared: "vda (rbd)", CopyShared: true, Accept: both}
		w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{Order: order, Owner: core.Owner{Primary: "h2", Backup: "h3"}}})
		w.must(t, core.Command{Kind: core.ShutDown, Domain: "web1", Generation: 1})
		w.must(t, core.Command{Kind: core.Started, Domain: "web1", Generation: 2})
		w.must(t, core.Command{Kind: core.Assign, Domain: "web1", Generation: 2, Backup: "h3"})

		q := apiv1.ProtectRequest{Domain: "web1", CopyShared: c.copyShared, Accept: c.accept}
		err := post(t, w.client("h1"), "/v1/protections", q, new(core.Protection))
		if got := w.nodes["h1"].server.Cluster.State().Protections["web1"].Accept; err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, c.want)
		}
	}
}

func TestProtectRecordsSharedDisks(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	info := running("web1")
	info.SharedDisks = []string{"vda (NFS)", "vdb (SMB)"}
	w.nodes["h2"].agent.domains["web1"] = info

	var p core.Protection
	err := post(t, w.client("h1"), "/v1/protections", apiv1.ProtectRequest{Domain: "web1"}, &p)
	if want := "vda (NFS), vdb (SMB)"; err != nil || p.Shared != want {
		t.Errorf("got %q and %v, want %q", p.Shared, err, want)
	}
}
