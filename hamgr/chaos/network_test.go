package chaos

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

const networkCut = "guest-network-cut"

// networkCampaign cuts only the guests' network, which all hosts report as healthy.
func networkCampaign(t *testing.T) (*fake, *Campaign) {
	f := newFake()
	f.status.Parts = map[string][]core.PartRecord{}
	for host := range f.hosts {
		part := core.Part{Kind: core.NetworkPart, Name: "br0", Health: core.HealthOK, Guests: []string{"web1"}}
		f.status.Parts[host] = []core.PartRecord{{Part: part}}
	}
	c := campaign(t, f)
	c.Only = []string{networkCut}
	return f, c
}

func TestPreviewNamesWhatANetworkCutAffects(t *testing.T) {
	for _, second := range []string{"", "192.0.2.1"} {
		f, c := networkCampaign(t)
		f.protect("db1", "h1", "h2")
		f.status.Nodes[0].Second = second
		c.Guests, c.Only = []string{"web1", "db1"}, nil
		p, err := c.DryRun(t.Context())
		check.Must(t, err)

		risks := slices.DeleteFunc(p.Risks, func(risk string) bool { return !strings.Contains(risk, " affects ") })
		if len(risks) != 1 || !strings.HasPrefix(risks[0], networkCut+" on h1 affects web1, db1.") {
			t.Fatalf("got %q, want one risk with both guests", risks)
		}
		if got := strings.Contains(risks[0], "second address, "+second); got != (second != "") {
			t.Errorf("got %q, want the second address %q announced", risks[0], second)
		}
	}
}

func TestNetworkCutIsSkipped(t *testing.T) {
	third := func(f *fake) *core.PartRecord { return &f.status.Parts["h3"][0] }
	failed := func(kind core.PartKind) func(*fake, *Campaign) {
		return func(f *fake, _ *Campaign) { third(f).Part = core.Part{Kind: kind, Health: core.HealthFailed} }
	}
	for name, c := range map[string]struct {
		change func(*fake, *Campaign)
		want   string
	}{
		"unnamed guest":  {func(f *fake, _ *Campaign) { f.protect("db1", "h2", "h1") }, "also affect db1"},
		"own host":       {func(_ *fake, c *Campaign) { c.Here = "h1" }, "running there"},
		"function":       {func(f *fake, _ *Campaign) { f.status.Protections[0].Function = true }, "network function"},
		"older cluster":  {func(f *fake, _ *Campaign) { f.status.Parts = nil }, "does not report"},
		"probation":      {func(f *fake, _ *Campaign) { third(f).Recovered = time.Now() }, "h3 has failed recently"},
		"broken cable":   {failed(core.NetworkPart), "h3 has failed recently"},
		"no Raft log":    {failed(core.StatePart), "1 of 3 would be left"},
		"unrelated disk": {failed(core.StoragePart), ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, campaign := networkCampaign(t)
			c.change(f, campaign)
			p, err := campaign.DryRun(t.Context())
			check.Must(t, err)
			skipped := len(p.Left) > 0
			if skipped != (c.want != "") || skipped && !strings.Contains(p.Left[0].Why, c.want) {
				t.Errorf("got %d steps and the skipped ones %#v, want the reason %q", len(p.Steps), p.Left, c.want)
			}
		})
	}
}

func TestNoFaultIsAddedToAFailedPart(t *testing.T) {
	for host, want := range map[string]bool{"h1": true, "h2": true, "h3": false} {
		f, _ := networkCampaign(t)
		f.status.Parts[host][0].Health = core.HealthFailed
		if why := unhealthy(f.status, []string{"web1"}); strings.Contains(why, host+" has failed") != want {
			t.Errorf("%s: got %q, want the network as a reason: %v", host, why, want)
		}
	}
}

func TestCampaignWaitsOutItsOwnProbation(t *testing.T) {
	f, c := networkCampaign(t)
	f.onBegin = func() { f.status.Parts["h1"][0].Recovered = time.Now().Add(time.Hour) }
	r, err := c.Run(t.Context())
	check.Must(t, err)
	if len(r.Failures) != 1 || r.Problem != "" {
		t.Errorf("got %d faults and the problem %q, want one fault and no problem", len(r.Failures), r.Problem)
	}

	r, err = c.Run(t.Context())
	check.Must(t, err)
	if len(r.Failures) != 0 || r.OK() {
		t.Errorf("got %d faults and success %v, want a campaign without faults to fail", len(r.Failures), r.OK())
	}
}
