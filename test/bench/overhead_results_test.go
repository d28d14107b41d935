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
		{"idle", latency, bare.name}:                 {1: 5},
		{"idle", latency, current.name}:              {1: 20, 2: 21, 3: 22, 4: 23, 5: 24, 6: 25},
		{"idle", latency, released.name}:             {1: 10, 2: 10, 3: 10, 4: 10, 5: 10},
		{"idle", latency, control.name}:              {1: 25, 2: 24, 3: 23, 4: 22, 5: 21, 6: 20},
		{"idle", pause, current.name}:                {1: 7},
		{"download", bandwidth, current.name}:        {1: 20, 2: 20, 3: 20, 4: 20, 5: 20},
		{"download", bandwidth, released.name}:       {1: 10, 2: 10, 3: 10, 4: 10, 5: 10},
		{steadyWorkload.name, latency, current.name}: {1: 10},
		{trialWorkload.name, latency, current.name}:  {1: 30},
	}
	var report Report
	for range 2 { // The second summary replaces the first.
		must(t, measured.summarize(&report))
	}

	want := []string{
		"idle.latency.release 10 ms 5",
		"idle.latency.current 22.5 ms 20 to 25 (95%) 20 to 25 6",
		"idle.latency.control 22.5 ms 20 to 25 (95%) 20 to 25 6",
		"idle.latency.unprotected 5 ms 1",
		"idle.added_latency.current 15 ms 1",
		"rate_150.latency.current 10 ms 1",
		"download.bandwidth.release 10 MB/s 5",
		"download.bandwidth.current 20 MB/s 5",
		"trial_rate_150.latency.current 30 ms 1",
		"trial_rate_150.latency.current / rate_150 3 1",
		"idle.latency.current / unprotected 4 1",
		"idle.latency.current / release 2.2 2 to 2.5 (99%) 2 to 2.4 5 REGRESSION",
		"download.bandwidth.current / release 2 2 to 2 (99%) 5 better",
		"idle.latency.current / control 1 0.84 to 1.19 (99%) 0.8 to 1.25 6 no clear difference",
	}
	if got := tableOf(&report); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	const wantError = "failed: idle.latency.current / release is 2.2, a regression: 2 to 2.5 (99%)"
	if err := report.missed(); err == nil || err.Error() != wantError {
		t.Errorf("got error %v, want %s", err, wantError)
	}
}

func TestOverheadAsMarkdown(t *testing.T) {
	measured := results{
		{"idle", pause, untuned.name}:                          {1: 11, 3: 24},
		{"idle", pause, current.name}:                          {1: 5, 2: 7, 3: 18},
		{"idle", pause, lean.name}:                             {1: 4},
		{"idle", pause, released.name}:                         {1: 10, 3: 20}, // Its second turn has failed.
		{"idle", predictedSaving, untuned.name}:                {3: 8},
		{"four_disks", pause, untunedFourDisks.name}:           {1: 30},
		{"four_disks", pause, tunedFourDisks.name}:             {1: 9},
		{"four_disks", predictedSaving, untunedFourDisks.name}: {1: 13},
	}
	const want = tableHeading + `| Pause, ms |  | 17.5 | 7 | 4 |  | 15 | 0.70 (0.50–0.90) | 0.40 (0.40–0.40) | 3 |
| Pause with four disks, ms |  | 30 | 9 |  |  |  |  |  | 1 |

- Pause, tuned ÷ release: 0.70. The target of at most 0.6 is missed.
- Pause, lean ÷ release: 0.40. The target of at most 0.45 is met.
- Tuning with one disk saves 6 ms of the pause, and hamgr predicts 8. The target of ±33% is met.
- Tuning with four disks saves 21 ms of the pause, and hamgr predicts 13. The target of ±33% is missed.
`
	if got := measured.markdown(targetRelease + "b1ee"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got := measured.markdown(againstSelf); strings.Contains(got, "at most") {
		t.Errorf("got\n%s\nwant no targets for the ratios to another version", got)
	}
}
