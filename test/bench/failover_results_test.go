package main

import (
	"slices"
	"testing"
)

func TestStepsAreReportedBesideALiveMigration(t *testing.T) {
	measured := timings{firstResponse: {900}, migrationGap: {300}}
	measured.addSteps(outage{detect: 100, informed: 105, restore: 60})
	var report Report
	must(t, measured.summarize(&report, "echo"))

	want := []string{
		"echo.decision 100 ms 1",
		"echo.backup_knows 105 ms 1",
		"echo.resume 160 ms 1",
		"echo.restore 60 ms 1",
		"echo.first_response 900 ms 1",
		"echo.live_migration 300 ms 1",
		"echo.first_response / live_migration 3 1",
	}
	if got := tableOf(&report); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	must(t, report.missed())
}
