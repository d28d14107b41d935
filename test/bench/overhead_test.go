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
	all.summarize(report)
	err := all.summarize(report)
	if want := "pgbench.throughput.release: not measured"; err == nil || !strings.Contains(err.Error(), want) {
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
		"idle.latency.current / idle.latency.release 2 at most 1 MISSED 2",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", &table, strings.Join(want, "\n"))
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
