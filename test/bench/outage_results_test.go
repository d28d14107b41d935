package main

import (
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/client"
)

func TestOutageCountsFromTheStopOfTheHost(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(1e6 + ms) }
	trace := apiv1.Failover{Moments: []apiv1.Moment{
		{What: apiv1.Decided, Time: at(80)}, {What: apiv1.Received, Time: at(85)}, {What: apiv1.Running, Time: at(100)},
	}}
	responses := []client.Sample{{Sent: at(1)}, {Sent: at(110)}, {Sent: at(120)}}

	got, err := outageOf(trace, at(0), responses)
	if want := (outage{detect: 80, informed: 85, restore: 20, first: 110}); got != want {
		t.Errorf("got %+v (%v), want %+v", got, err, want)
	}
	if got, err := outageOf(trace, at(90), responses); err == nil {
		t.Errorf("got %+v from the trace of an earlier failover, want an error", got)
	}
}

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
