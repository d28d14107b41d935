package api

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestReportHurriesADrain(t *testing.T) {
	w := newPlanWorld(t, core.Order{}, "web1")
	w.nodes["h1"].server.HostEvents = config.HostEvents{"compute.host.down": config.Move}
	w.must(t, core.Command{Kind: core.Drain, Node: &core.Node{Name: "h1"}})
	if got := w.tell(t, doctors("h1", "down", "1", 0)); got.Done != apiv1.EventDrained {
		t.Errorf("got %+v while web1 still waits on h1, want drained", got)
	}
	check.Must(t, w.client("h2").Drain(t.Context(), "h1", apiv1.DrainRequest{Consent: &core.Consent{}}))
	if !w.agreed.Nodes["h1"].Failing {
		t.Error("the host does not count as failing after another hamgr drain")
	}
}

func TestDrainRecordsItsConsent(t *testing.T) {
	w := newPlanWorld(t, core.Order{}, "web1")
	reboot := core.Harm{Reboot: true}
	consent := core.Consent{Guests: map[string]core.Harm{"web1": reboot, "later": reboot}}
	check.Must(t, w.client("h2").Drain(t.Context(), "h1", apiv1.DrainRequest{Consent: &consent}))
	if got := w.agreed.Consents["h1"]; got.For("web1") != reboot || got.For("later") == reboot {
		t.Errorf("got %+v, want a reboot of web1 only", got)
	}

	check.Must(t, w.client("h2").Drain(t.Context(), "h1", apiv1.DrainRequest{}))
	if got, limited := w.agreed.Consents["h1"]; limited {
		t.Errorf("got the limits %+v after the request of an older client, want none", got)
	}
}

func TestPinnedBackupHostIsRemovedOnlyIfItIsDownAndEmpty(t *testing.T) {
	for name, c := range map[string]struct {
		down, hasReplica bool
		want             error
	}{
		"it is up":           {false, false, core.ErrNodeBusy},
		"it is down":         {true, false, nil},
		"it has the replica": {true, true, core.ErrNodeBusy},
	} {
		w := newPlanWorld(t, core.Order{Pinned: "h2"}, "web1")
		if !c.hasReplica {
			w.must(t, core.Command{Kind: core.GoSolo, Domain: "web1", Generation: 1})
		}
		w.set(func() {
			if delete(w.agreed.Managers, "h2"); c.down {
				w.live["h2"] = "silent"
			}
		})

		err := w.client("h1").Do(t.Context(), "DELETE", "/v1/nodes/h2", nil, nil)
		if _, stays := w.agreed.Nodes["h2"]; !errors.Is(err, c.want) || stays != (c.want != nil) {
			t.Errorf("%s: got %v and stays = %t, want %v", name, err, stays, c.want)
		}
	}
}

func TestDrainWithoutSeeds(t *testing.T) {
	for _, upgraded := range []bool{true, false} {
		var n core.Node
		w := newSeedWorld(t, upgraded)
		check.Must(t, post(t, w.client("h1"), "/v1/nodes/h2/drain", apiv1.DrainRequest{NoSeed: true}, &n))
		if !n.Drained || n.NoSeed != upgraded {
			t.Errorf("upgraded %v: got %+v, want a drained host, with NoSeed only after the upgrade", upgraded, n)
		}
	}
}
