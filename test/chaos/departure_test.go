package main

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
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
		"backup host on probation": {"cable-breaks", "h1", "g1", "h1 h3", core.Buffer, 15 * time.Second},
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

func TestMustLeaveInSetups(t *testing.T) {
	for name, c := range map[string]struct {
		fault, setup string
		want         time.Duration // zero if it may stay
	}{
		"cut off, so it reboots late": {"cable-breaks", "unmigratable", 2 * time.Minute},
		"I/O errors, so it reboots":   {"disk-dies-repaired", "unmigratable", time.Minute},
		"unharmed, so it stays":       {"state-disk-dies", "unmigratable", 0},
		"unharmed, so it migrates":    {"state-disk-hangs", "restart,witness", 115 * time.Second},
		"no room":                     {"cable-breaks", "restart,full", 0},
	} {
		r := resident{standing: travels().story[0], name: "g1", mode: core.ModeRestart}
		must(t, r.setup.parse(c.setup))
		d, required := r.mustLeave(did(t, c.fault, "h1", 0, 0).step, "h1")
		if required != (c.want > 0) || required && d.Within.Duration != c.want {
			t.Errorf("%s: got required %v within %v, want %v", name, required, d.Within, c.want)
		}
	}
}
