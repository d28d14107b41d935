package protocol

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Without the cluster, a guest counts as running nowhere else only if no other host has ever been able to run it.
func TestChangesOf(t *testing.T) {
	guest := func(change func(*core.Protection)) core.State {
		p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u", Autostart: true}}
		p.Owner = core.Owner{Primary: "h1", Phase: core.Solo, Generation: 5}
		change(&p)
		return core.State{Protections: map[string]core.Protection{"g1": p}}
	}
	ended := core.State{Ended: map[string]core.Ended{"g1": {UUID: "u", Primary: "h1", Generation: 4, Autostart: true}}}
	alone, copied := Change{"u", true, false}, Change{"u", true, true}
	for _, c := range []struct {
		what   string
		s      core.State
		before Change
		want   Change
	}{
		{"never had a replica", guest(func(*core.Protection) {}), Change{}, alone},
		{"gets a replica", guest(func(p *core.Protection) { p.Phase, p.Backup = core.Syncing, "h2" }), alone, copied},
		{"had a replica, as this host knows", guest(func(*core.Protection) {}), copied, copied},
		{"had one, as the cluster knows", guest(func(p *core.Protection) { p.OutputFenced = true }), Change{}, copied},
		{"a former guest of its name had one", guest(func(*core.Protection) {}), Change{UUID: "other", Copied: true}, alone},
		{"may be restarted elsewhere", guest(func(p *core.Protection) { p.OnLoss = core.OnLossRestart }), Change{}, copied},
		{"is another host's", guest(func(p *core.Protection) { p.Primary = "h2" }), copied, Change{}},
		{"is protected no more, and has yet to get its autostart back", ended, copied, alone},
	} {
		if got := ChangesOf("h1", c.s, map[string]Change{"g1": c.before})["g1"]; got != c.want {
			t.Errorf("a guest that %s: %+v instead of %+v", c.what, got, c.want)
		}
	}
}

func TestEachKindOfCopyCountsAsCopied(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*core.Protection)
		want   bool
	}{
		"off without a copy": {change: func(p *core.Protection) { p.Phase = core.Off }},
		"lost":               {change: func(p *core.Protection) { p.Phase = core.Lost }, want: true},
		"a former host":      {change: func(p *core.Protection) { p.Former = "h2" }, want: true},
		"a spare":            {change: func(p *core.Protection) { p.Spare.Node = "h2" }, want: true},
	} {
		p := core.Protection{Owner: core.Owner{Primary: "h1", Phase: core.Solo}}
		c.change(&p)
		s := core.State{Protections: map[string]core.Protection{"g1": p}}
		if got := ChangesOf("h1", s, nil)["g1"].Copied; got != c.want {
			t.Errorf("%s: got copied = %v, want %v", name, got, c.want)
		}
	}
}

func TestEndedProtectionLeavesNoOtherChange(t *testing.T) {
	s := core.State{
		Ended: map[string]core.Ended{
			"without autostart": {Primary: "h1"},
			"elsewhere":         {Primary: "h2", Autostart: true},
			"protected again":   {Primary: "h1", Autostart: true},
		},
		Protections: map[string]core.Protection{"protected again": {Owner: core.Owner{Primary: "h2"}}},
	}
	if got := ChangesOf("h1", s, nil); len(got) > 0 {
		t.Errorf("got the changes %+v, want none", got)
	}
}
