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
