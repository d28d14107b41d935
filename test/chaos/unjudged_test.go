package main

import "testing"

func TestSafetyUncheckedCampaignFails(t *testing.T) {
	unchecked := &report{}
	for range 20 {
		unchecked.add(verdict{
			deaf: true, Guests: []*fate{{Guest: "g1", Unjudged: []string{"no frames were recorded"}}},
		})
	}
	for name, r := range map[string]*report{
		"no frames":           unchecked,
		"no verdicts":         {NoVerdict: noVerdicts},
		"one missing verdict": {Runs: 19, NoVerdict: 1},
		"no runs":             {},
	} {
		if r.err() == nil {
			t.Errorf("%s: got success with %d wholly judged runs, want an error", name, r.Runs-r.Unjudged)
		}
	}
}

func TestOnlyListedGapsPass(t *testing.T) {
	missed := func(fault, why string) done { return done{step: step{Fault: fault}, Missed: why} }
	for name, c := range map[string]struct {
		gaps   []string
		faults []done
		passes bool
	}{
		"listed reasons":          {gaps: acceptedGaps, passes: true},
		"listed and other reason": {gaps: []string{ledgerWasReset, "the capture dropped frames"}},
		"no fault injected":       {faults: []done{missed("qemu-killed", "this host has no pkill")}},
		"one of two injected":     {faults: []done{{}, missed("qemu-killed", "no host is backup")}, passes: true},
		"a fault ended late":      {faults: []done{{}, {Late: "its scripts took 1h"}}},
		"no swap":                 {faults: []done{missed(swappedOut, "this host has no swap")}, passes: true},
		"swapping failed":         {faults: []done{missed(swappedOut, "permission denied")}},
	} {
		v := verdict{Faults: c.faults, Guests: []*fate{{Unjudged: c.gaps}}}
		v.requireFault()
		r := newReport(options{}, "stock", 3)
		r.add(v)
		if err := r.err(); (err == nil) != c.passes {
			t.Errorf("%s: got error %v, want success: %v", name, err, c.passes)
		}
	}
}
