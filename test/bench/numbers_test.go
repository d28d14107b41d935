package main

import "testing"

func TestNotClearlyWorse(t *testing.T) {
	for _, c := range []struct {
		name             string
		current, release []float64
		higher, want     bool
	}{
		{"slower in every round", []float64{13, 14, 15}, []float64{9, 10, 11}, true, false},
		{"slightly slower", []float64{11, 11, 11}, []float64{10, 10, 10}, true, true},
		{"overlapping ranges", []float64{10, 14, 15}, []float64{9, 10, 11}, true, true},
		{"one round, somewhat slower", []float64{14}, []float64{10}, true, true},
		{"one round, much slower", []float64{16}, []float64{10}, true, false},
		{"less throughput", []float64{6, 7, 8}, []float64{9, 10, 11}, false, false},
		{"more throughput", []float64{20, 21, 22}, []float64{9, 10, 11}, false, true},
	} {
		report := NewReport("x")
		err := report.Add(notClearlyWorse(c.name, c.current, c.release, c.higher))
		if got := report.missed() == nil; err != nil || got != c.want {
			t.Errorf("%s: got %t and error %v, want %t", c.name, got, err, c.want)
		}
	}
}
