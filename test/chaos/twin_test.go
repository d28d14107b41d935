package main

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/commit/load"
)

// pauses returns n consecutive requests that each took the given number of milliseconds.
func pauses(n, each int) (asks []load.Exchange) {
	for i := range n {
		asks = append(asks, udp(i*each, (i+1)*each))
	}
	return asks
}

func TestCompareSilenceWithTwin(t *testing.T) {
	for name, c := range map[string]struct {
		fault       string // on the primary, for 30 s
		all         bool
		guest, twin []load.Exchange
		want        string
	}{
		"both wait":             {"link-lost", false, pauses(1, 34_000), pauses(1, 30_000), ""},
		"the guest waits more":  {"link-lost", false, pauses(1, 16_000), pauses(1, 10_000), "twin for 10s"},
		"one allowance for all": {"link-lost", true, pauses(1, 16_000), pauses(1, 10_000), "twin for 10s"},
		"pauses add up":         {"disk-slow", false, pauses(12, 2500), nil, "silent for 30s"},
		"short ones do not":     {"disk-slow", false, pauses(30, 900), nil, ""},
		"no disk is faster":     {"disk-slow", true, pauses(12, 2500), nil, ""},
		"the twin is killed":    {"power-off", false, pauses(1, 20_000), nil, ""},
		"the user suspends it":  {"guest-suspended", false, pauses(1, 31_000), nil, ""},
		"a backup is no excuse": {"guest-backed-up", false, pauses(1, 31_000), nil, "silent for 31s"},
	} {
		t.Run(name, func(t *testing.T) {
			f := travels()
			f.asks = c.guest
			for _, host := range []string{"h1", "h2", "h3"} {
				d := did(t, c.fault, host, 0, 30_000)
				if d.Guest = "g1"; c.all {
					d.On = catalogue.All
				}
				if c.all || host == "h1" {
					f.faults = append(f.faults, d)
				}
			}
			f.compareWithTwin(core.Buffer, setup{}, &verdict{Faults: f.faults, injected: at(0)}, c.twin)
			expectEnd(t, f, c.want)
			if f.harmless != f.Count {
				t.Error("a long silence counts as damage")
			}
		})
	}
}

func TestRebootNeedsHarm(t *testing.T) {
	for name, c := range map[string]struct {
		fault, host     string
		lasts, rebooted int // seconds
		want            string
	}{
		"brief link loss":       {"link-lost", "h1", 8, 70, "rebooted"},
		"long link loss":        {"link-lost", "h1", 90, 65, ""},
		"too early":             {"link-lost", "h1", 90, 20, "rebooted"},
		"another host's link":   {"link-lost", "h3", 90, 65, "rebooted"},
		"lost probes":           {"probes-dropped", "h1", 90, 65, "rebooted"},
		"slow disk":             {"disk-slow", "h1", 90, 65, "rebooted"},
		"frozen disk":           {"disk-frozen", "h1", 90, 65, ""},
		"frozen state disk":     {"state-disk-frozen", "h1", 90, 65, "rebooted"},
		"hamgr is down briefly": {"hamgr-down", "h1", 20, 10, "rebooted"},
		"hamgr stays down":      {"hamgr-down", "h1", 90, 65, ""},
		"I/O errors":            {"storage-eio", "h1", 2, 3, ""},
		"power cut":             {"power-off", "h1", 2, 3, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := travels()
			f.story = append(f.story, standing{Time: at(1000 * c.rebooted), Primary: "h2", Phase: core.Solo})
			f.watchedUntil, f.bootedByFault = at(100_000), true
			f.faults = []done{did(t, c.fault, c.host, 0, 1000*c.lasts)}
			f.compareWithTwin(core.ModeRestart, setup{}, &verdict{Faults: f.faults, injected: at(0)}, nil)
			expectEnd(t, f, c.want)
			if f.harmless > 0 {
				t.Error("a needless reboot counts as harmless")
			}
		})
	}
}
