package main

import (
	"slices"
	"strings"
	"testing"
)

// tableOf returns the lines of a report's table without its heading, and with single spaces between the columns.
func tableOf(report *Report) (lines []string) {
	var table strings.Builder
	report.Table(&table)
	for line := range strings.Lines(table.String()) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return lines[1:]
}

func TestSummarizeOverhead(t *testing.T) {
	measured := results{
		{"idle", latency, bare.name}:                 {5},
		{"idle", latency, current.name}:              {20, 21, 22, 23, 24, 25},
		{"idle", latency, released.name}:             {10, 10, 10, 10, 10},
		{"idle", latency, control.name}:              {25, 24, 23, 22, 21, 20},
		{"idle", pause, current.name}:                {7},
		{"download", bandwidth, current.name}:        {20, 20, 20, 20, 20},
		{"download", bandwidth, released.name}:       {10, 10, 10, 10, 10},
		{steadyWorkload.name, latency, current.name}: {10},
		{trialWorkload.name, latency, current.name}:  {30},
	}
	var report Report
	for range 2 { // The second summary replaces the first.
		must(t, measured.summarize(&report))
	}

	want := []string{
		"idle.latency.unprotected 5 ms 1",
		"idle.latency.current 22.5 ms 20 to 25 (95%) 20 to 25 6",
		"idle.latency.release 10 ms 5",
		"idle.latency.control 22.5 ms 20 to 25 (95%) 20 to 25 6",
		"idle.added_latency.current 17.5 ms 15 to 20 (95%) 15 to 20 6",
		"rate_150.latency.current 10 ms 1",
		"download.bandwidth.current 20 MB/s 5",
		"download.bandwidth.release 10 MB/s 5",
		"trial_rate_150.latency.current 30 ms 1",
		"trial_rate_150.latency.current / rate_150 3 1",
		"idle.latency.current / unprotected 4.5 1",
		"idle.latency.current / release 2.25 2 to 2.5 (99%) 5 REGRESSION",
		"download.bandwidth.current / release 2 2 to 2 (99%) 5 better",
		"idle.latency.current / control 1 0.84 to 1.19 (99%) 6 no clear difference",
	}
	if got := tableOf(&report); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	const wantError = "failed: idle.latency.current / release is 2.25, a regression: 2 to 2.5 (99%)"
	if err := report.missed(); err == nil || err.Error() != wantError {
		t.Errorf("got error %v, want %s", err, wantError)
	}
}
