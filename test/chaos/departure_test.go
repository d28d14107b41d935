package main

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commit/load"
)

func TestMustLeave(t *testing.T) {
	for name, c := range map[string]struct {
		fault, host, target, trusted string
		mode                         core.Mode
		want                         time.Duration // zero if it may stay
	}{
		"guest":                    {"cable-breaks", "h1", "g2", "h2", core.Buffer, 15 * time.Second},
		"restart mode":             {"cable-breaks", "h1", "g1", "h2", core.ModeRestart, time.Minute},
		"restart mode, hung disk":  {"disk-hangs", "h1", "g1", "h2", core.ModeRestart, 115 * time.Second},
		"backup host on probation": {"cable-breaks", "h1", "g1", "h1 h3", core.Buffer, 0},
		"dead disk and probation":  {"disk-dies-replaced", "h1", "g1", "", core.Buffer, time.Minute},
		"replica":                  {"cable-breaks", "h2", "g1", "h3", core.Buffer, time.Minute},
		"replica without a host":   {"cable-breaks", "h2", "g1", "h1 h2", core.Buffer, 0},
		"replica in the queue":     {"cable-breaks", "h2", "g2", "h3", core.Buffer, 0},
		"third host":               {"disk-dies-replaced", "h3", "g1", "h1 h2", core.Buffer, 0},
	} {
		r := resident{standing: travels().story[0], name: "g1", mode: c.mode, trusted: strings.Fields(c.trusted)}
		s := did(t, c.fault, c.host, 0, 0).step
		s.Guest = c.target
		if d, required := r.mustLeave(s, c.host); required != (c.want > 0) || required && d.Within.Duration != c.want {
			t.Errorf("%s: got required %v within %v, want %v", name, required, d.Within, c.want)
		}
	}
}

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
