package main

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/commit"
	"github.com/hamgr/hamgr/test/commit/load"
	"github.com/hamgr/hamgr/test/internal/availability"
	"github.com/hamgr/hamgr/test/internal/slowguest"
)

func TestEveryFaultDeclaresItsLimits(t *testing.T) {
	for _, f := range all(t) {
		for _, role := range []catalogue.Role{primary, backup, other, catalogue.All} {
			// A host can have either role for the other guests, whichever role it was chosen for.
			required := role != other && (!f.Guest || slices.Contains(f.On, role))
			if role == catalogue.All {
				required = slices.Contains(f.On, role)
			}
			if kind, declared := f.Limit[role]; (required || declared) && !availability.Kind(kind).Known() {
				t.Errorf("%s on %s: got the limit %q, want a row of the table", f.Name, role, kind)
			}
		}
	}
}

func TestCheckAvailability(t *testing.T) {
	const watched = 100_000
	for _, c := range []struct {
		fault, host   string // active for the first 10 s; h1 is the primary, and h2 the backup host
		mode          core.Mode
		moved, silent int // when the guest ran on h2 (0 means never), and when it responded
		want          string
	}{
		{"firewall-reloaded", "h1", core.Buffer, 0, 100, ""},
		{"firewall-reloaded", "h1", core.Buffer, 200, 300, "failed over"},
		{"storage-eio", "h2", core.Buffer, watched + 1000, 100, ""},
		{"both-paths-down-300ms", "h1", core.Buffer, 200, 300, ""},
		{"both-paths-down-300ms", "h1", core.ModeRestart, 200, 300, "rebooted"},
		{"hamgr-down", "h1", core.ModeRestart, 0, 20_000, ""},
		{"hamgr-down", "h1", core.ModeRestart, 0, 30_000, "no response"},
		{"replication-slow", "h1", core.Buffer, 0, 10_000, "no response"},
		{"guest-cut-both", "h1", core.Buffer, 0, 11_000, ""},
		{"guest-cut-both", "h1", core.Buffer, 0, 20_000, "no response"},
		{"cable-breaks", "h1", core.Buffer, 6000, 6500, ""},
		{"cable-breaks", "h2", core.Buffer, 6000, 100, "failed over"},
		{"switch-reboots", "h3", core.Buffer, 0, 11_000, ""},
		{"switch-reboots", "h1", core.Buffer, 6000, 11_000, "failed over"},
		{"power-off", "h2", core.Buffer, 0, 5000, ""},
		{"power-off", "h3", core.Buffer, 0, 5000, "no response"},
		{"power-off", "h1", core.Buffer, 200, 30_000, "no response"},
		{"power-off", "h1", core.ModeRestart, 5000, 30_000, ""},
		{"power-off", "h1", core.ModeRestart, 25_000, 30_000, "no response"},
		{"power-off", "h1", core.ModeRestart, 5000, 90_000, "no response"},
	} {
		f := fate{asks: []load.Exchange{udp(0, c.silent)}, watchedUntil: at(watched)}
		f.story = []standing{{at(-1000), "h1", "h2", core.Protected, 2}}
		if c.moved > 0 {
			f.bootedByFault = c.mode == core.ModeRestart
			f.story = append(f.story,
				standing{at(c.moved - 50), "h2", "", core.Recovering, 3}, standing{at(c.moved), "h2", "", core.Solo, 3})
		}
		f.checkAvailability(c.mode, []done{did(t, c.fault, c.host, 0, 10_000)}, at(0), 1)
		if f.bad() != (c.want != "") || !strings.Contains(f.end(), c.want) {
			t.Errorf("%+v: got the verdict %q, want %q", c, f.end(), c.want)
		}
	}
}

// The primary loses power, and the guest starts to boot on h2 after 5 s.
func TestBootIsExtendedOnlyByWaitsForACore(t *testing.T) {
	for name, c := range map[string]struct {
		host              string // where the vCPU waits
		percent, answered int
		counted           float64
	}{
		"the guest is starved":          {"h2", 60, 85_000, 5000},
		"the guest is idle or blocked":  {"h2", 0, 85_000, 40_000},
		"it waits for a tenth":          {"h2", 10, 85_000, 32_000},
		"another copy is starved":       {"h1", 60, 85_000, 40_000},
		"it takes over twice the limit": {"h2", 90, 125_000, 35_000},
	} {
		f := fate{asks: []load.Exchange{udp(0, c.answered)}, watchedUntil: at(200_000), bootedByFault: true}
		f.story = []standing{{at(-1000), "h1", "h2", core.Protected, 2}, {at(5000), "h2", "", core.Solo, 3}}
		for ms := 0; ms <= 200_000; ms += 1000 {
			waited := time.Duration(ms*c.percent/100) * time.Millisecond
			f.evidence.Samples = append(f.evidence.Samples, slowguest.Sample{Time: at(ms), Host: c.host, Thread: "1", Waited: waited})
		}
		f.checkAvailability(core.ModeRestart, []done{did(t, "power-off", "h1", 0, 10_000)}, at(0), 1)
		if f.SilenceMS != c.counted || f.bad() != (c.counted > 5000) {
			t.Errorf("%s: %v ms count, with the verdict %q; want %v ms", name, f.SilenceMS, f.end(), c.counted)
		}
	}
}

// The primary loses power, the guest's vCPU waits for a core 80% of the time, and the limit is 3 s.
func TestStarvedGuestDoesNotExcuseSlowHamgr(t *testing.T) {
	const ethernet = "525400000002" + "525400000001"
	arpReply, err := hex.DecodeString(ethernet + "0806" + "0001080006040002" + strings.Repeat("00", 20))
	must(t, err)
	response, err := hex.DecodeString(ethernet + "0800" + "4500001d00000000401100000a0000010a000002" + "1b589c4000090000" + "31")
	must(t, err)
	var samples []slowguest.Sample
	for ms := 0; ms <= 5000; ms += 100 {
		samples = append(samples, slowguest.Sample{Time: at(ms), Host: "h2", Thread: "1", Waited: time.Duration(ms) * 800 * time.Microsecond})
	}

	for name, c := range map[string]struct {
		reachable, responded, answered int // when the ARP reply left, and when the response was on the tap and at the client
		counted                        float64
		fails                          bool
	}{
		"the guest is slow":        {500, 4000, 4000, 2500, false},
		"hamgr drops its input":    {500, 5000, 5000, 3500, true},
		"hamgr resumes it late":    {3200, 5000, 5000, 3560, true},
		"hamgr holds its response": {500, 1500, 5000, 4200, true},
		"the silence is short":     {100, 900, 900, 900, false},
	} {
		f := fate{Guest: "g1", asks: []load.Exchange{udp(0, c.answered)}, watchedUntil: at(100_000)}
		f.story = []standing{{at(-1000), "h1", "h2", core.Protected, 2}}
		f.evidence = slowguest.Evidence{MACs: []string{"52:54:00:00:00:01"}, Samples: samples, Frames: []commit.Frame{
			{Time: at(c.reachable), Host: "h2", Device: "vnet0", Data: arpReply},
			{Time: at(c.reachable), Host: "h2", Data: arpReply},
			{Time: at(c.responded), Host: "h2", Device: "vnet0", Data: response},
			{Time: at(c.answered), Host: "h2", Data: response},
		}}
		f.checkAvailability(core.Buffer, []done{did(t, "power-off", "h1", 0, 10_000)}, at(0), 1)
		if f.bad() != c.fails || f.SilenceMS != c.counted {
			t.Errorf("%s: %v ms count, with the verdict %q; want %v ms, and a failure: %v", name, f.SilenceMS, f.end(), c.counted, c.fails)
		}
		line := (&verdict{Guests: []*fate{&f}}).line()
		described := strings.Contains(line, fmt.Sprintf("g1 was silent for %d ms", c.answered))
		if want := c.counted < float64(c.answered); described != want {
			t.Errorf("%s: got the line %q, want it to describe the guest's delay: %v", name, line, want)
		}
	}
}
