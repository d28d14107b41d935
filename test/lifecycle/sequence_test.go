package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestSequenceIsCompleteAndReplayable(t *testing.T) {
	for seed := range uint64(20) {
		o := options{seed: seed, steps: 60, guests: 2}
		steps := o.randomSteps()
		for _, p := range procedures {
			if !slices.ContainsFunc(steps, func(s step) bool { return s.name == p.name }) {
				t.Errorf("seed %d: got no step %s, want every procedure", seed, p.name)
			}
		}
		o.replay = strings.ReplaceAll(strings.Trim(fmt.Sprint(o.randomSteps()), "[]"), " ", ",")
		if replayed, err := o.sequence(); fmt.Sprint(replayed) != fmt.Sprint(steps) {
			t.Errorf("got %v (%v), want %v", replayed, err, steps)
		}
	}
	for _, text := range []string{"mvoe", "move:g3", "move:g1:h2", "move,", "solo:g1:backup"} {
		if steps, err := (options{steps: 1, guests: 2, replay: text}).sequence(); err == nil {
			t.Errorf("%q: got %v, want an error", text, steps)
		}
	}
}
