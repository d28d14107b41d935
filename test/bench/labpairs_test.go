package main

import (
	"errors"
	"slices"
	"testing"
)

// fakeLabs returns the next of its times for the current source, and always 10 for the release.
type fakeLabs struct {
	times    []float64
	programs []string // of the labs so far
}

var errNoLab = errors.New("the lab did not start")

func (f *fakeLabs) measure(v variant, program string) ([]cost, error) {
	f.programs = append(f.programs, program)
	value := 10.0
	if v == current {
		if len(f.times) == 0 {
			return nil, errNoLab
		}
		value, f.times = f.times[0], f.times[1:]
	}
	return []cost{{name: "constant", value: 1}, {name: "time", value: value}}, nil
}

func TestLabsAreRepeatedWhileARegressionIsSuspected(t *testing.T) {
	for _, c := range []struct {
		name  string
		least int
		times []float64 // one for each pair that must run
		want  Verdict
	}{
		{name: "within the tolerance", times: []float64{10.5}, want: tooFewSamples},
		{name: "noise", times: []float64{20, 15, 9}, want: tooFewSamples},
		{name: "noise until the last pair", times: []float64{20, 15, 12, 30, 9}, want: withinNoise},
		{name: "regression", times: []float64{20, 15, 12, 30, 14}, want: regression},
		{name: "more pairs on request", least: 6, times: []float64{5, 6, 7, 8, 9, 9}, want: better},
	} {
		t.Run(c.name, func(t *testing.T) {
			labs := fakeLabs{times: c.times}
			pairs := labPairs{}
			var report Report
			must(t, pairs.collect(c.least, "old", labs.measure))
			must(t, pairs.summarize(&report))

			got := report.Figures[len(report.Figures)-1]
			if got.Verdict != c.want || got.Samples != len(c.times) {
				t.Errorf("got %q from %d pairs, want %q from %d", got.Verdict, got.Samples, c.want, len(c.times))
			}
		})
	}
}

func TestVersionsTakeTurnsUntilALabFails(t *testing.T) {
	labs := fakeLabs{times: []float64{10, 10}}
	pairs := labPairs{}
	if err := pairs.collect(3, "old", labs.measure); !errors.Is(err, errNoLab) {
		t.Errorf("got error %v, want %v", err, errNoLab)
	}
	if want := []string{"", "old", "old", "", ""}; !slices.Equal(labs.programs, want) {
		t.Errorf("got the programs %q, want %q", labs.programs, want)
	}

	var report Report
	must(t, pairs.summarize(&report))
	if got, want := len(report.Figures), 6; got != want {
		t.Errorf("got %d figures from the completed labs, want %d", got, want)
	}
}
