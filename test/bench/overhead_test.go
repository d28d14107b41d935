package main

import (
	"slices"
	"strings"
	"testing"
)

// The turns that succeeded are reported, and a comparison without results is an error instead of a met target.
func TestSummarizeIncompleteRun(t *testing.T) {
	all, report := results{}, NewReport("x")
	for name, values := range map[string][]float64{bare.name: {5}, current.name: {30, 90, 20}, released.name: {20, 10}} {
		for _, value := range values {
			all.add("idle", name, sample{latency: value})
		}
	}
	if err := all.summarize(report, selection{rows: []string{"idle"}}); err != nil {
		t.Errorf("got %v, want no error for rows that were not chosen", err)
	}
	err := all.summarize(report, selection{})
	if want := "nginx_8.throughput.baseline: not measured"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	var table strings.Builder
	report.Table(&table)
	var got []string
	for line := range strings.Lines(table.String()) {
		got = append(got, strings.Join(strings.Fields(line), " "))
	}
	want := []string{
		"FIGURE VALUE RANGE TARGET SAMPLES",
		"idle.latency.unprotected 5 ms 1",
		"idle.latency.current 30 ms 20 to 90 3",
		"idle.latency.release 15 ms 10 to 20 2",
		"idle.added_latency.current 25 ms 15 to 85 3",
		"idle.latency.current / idle.latency.release 2 at most 1.5 (ranges overlap) 2",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", &table, strings.Join(want, "\n"))
	}
}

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

func TestSelection(t *testing.T) {
	chosen, err := parseSelection("trial_rate_150,nginx_8", "current,baseline")
	if err != nil {
		t.Fatal(err)
	}
	for v, want := range map[variant]string{current: "rate_150 nginx_8 trial_rate_150", baseline: "nginx_8", released: ""} {
		if got := strings.Join(rowNames(chosen.filter(v, allWorkloads())), " "); got != want {
			t.Errorf("%s: got the rows %q, want %q", v.name, got, want)
		}
	}
	for _, bad := range [][2]string{{"nginx", ""}, {"", "newest"}} {
		if _, err := parseSelection(bad[0], bad[1]); err == nil {
			t.Errorf("got no error for %q, want one", bad)
		}
	}
}

func TestSteadyTransactions(t *testing.T) {
	const warmUp = "pgbench (17.6)\nprogress: 3.0 s, 1.0 tps, lat 900.000 ms stddev 1.000, 0 failed\n"
	if got, err := steadyTransactions(warmUp); err == nil {
		t.Errorf("got %v from the warm-up alone, want an error", got)
	}
	got, err := steadyTransactions(warmUp + "progress: 4.0 s, 10.0 tps, lat\nprogress: 6.0 s, 40.0 tps, lat\n")
	if got[throughput] != 30 || err != nil {
		t.Errorf("got %v and error %v, want 30 per second", got, err)
	}
}
