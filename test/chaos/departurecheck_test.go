package main

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commit/load"
)

func TestCheckDeparture(t *testing.T) {
	guest := []departure{{"g1", "h1", primary, span{15 * time.Second}}}
	replica := []departure{{"g1", "h2", backup, span{15 * time.Second}}}
	restoring := travels("h2")
	restoring.story = restoring.story[:2]
	unprotected := travels()
	unprotected.story[0].Phase = core.Syncing
	for name, c := range map[string]struct {
		fate     *fate
		required []departure
		answers  int
		want     string
	}{
		"leaves":             {travels("h2"), guest, 11_000, ""},
		"stays":              {travels(), guest, 11_000, "h1 stayed its primary"},
		"leaves late":        {travels("h1", "h2"), guest, 21_000, "h1 stayed its primary"},
		"never runs":         {restoring, guest, 11_000, "h1 stayed its primary"},
		"responds late":      {travels("h2"), guest, 16_000, "did not respond"},
		"has no replica":     {unprotected, guest, 31_000, ""},
		"its replica leaves": {travels("h1"), replica, 1, ""},
		"its replica stays":  {travels(), replica, 1, "h2 stayed its backup"},
	} {
		t.Run(name, func(t *testing.T) {
			faults := []done{did(t, "cable-breaks", c.required[0].Host, 0, 30_000)}
			c.fate.asks = []load.Exchange{udp(0, 1), udp(1, c.answers)}
			c.fate.checkDeparture(c.required, faults)
			c.fate.checkReachable(c.required, faults)
			expectEnd(t, c.fate, c.want)
		})
	}
}

func TestOnlyADeadDiskCostsTheLab(t *testing.T) {
	for fault, want := range map[string]bool{"cable-breaks": false, "disk-dies-replaced": true} {
		v := verdict{Guests: []*fate{travels()}, Faults: []done{did(t, fault, "h1", 0, 70_000)}}
		v.Guests[0].checkDeparture([]departure{{"g1", "h1", primary, span{time.Minute}}}, v.Faults)
		if got := v.needsNewLab(); got != want || !v.bad() {
			t.Errorf("%s: got a new lab %v after %q, want %v after a violation", fault, got, v.line(), want)
		}
	}
}
