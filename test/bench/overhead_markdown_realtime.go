package main

import (
	"fmt"
	"slices"
	"strings"
)

var realTimeRows = []tableRow{
	{title: "Round trip of voice, ms", workload: "voice", metric: latency},
	{title: "Round trip of voice, p99, ms", workload: "voice", metric: latencyP99},
	{title: "Audio of an announcement that arrives, %", workload: "announcement", metric: audio},
	{title: "SQL queries in a row, mean, ms", workload: "queries", metric: latency},
	{title: "SQL queries in a row, p99, ms", workload: "queries", metric: latencyP99},
	{title: "SQL queries in a row between two guests, mean, ms", workload: "queries_pair", metric: latency},
	{title: "`pgbench` with a 5 ms flush, transactions/s", workload: "pgbench_flush", metric: throughput},
}

const realTimeHeading = "\n| | Unprotected | Protected | With `--unbuffered` | Rounds |\n|---|---|---|---|---|\n"

// realTimeMarkdown returns the manual's table of real-time traffic and queries, followed by the targets for voice.
func (r results) realTimeMarkdown() string {
	var table strings.Builder
	for _, row := range realTimeRows {
		cells, most := []string{row.title, "", "", ""}, 0
		for i, values := range r.realTimeColumns(row.workload, row.metric) {
			if len(values) > 0 {
				cells[1+i], most = number(median(values.list())), max(most, len(values))
			}
		}
		if most > 0 {
			fmt.Fprintf(&table, "| %s | %d |\n", strings.Join(cells, " | "), most)
		}
	}
	if table.Len() == 0 {
		return ""
	}
	trips, heard := r.realTimeColumns("voice", latency), r.realTimeColumns("announcement", audio)
	return realTimeHeading + table.String() + "\n" +
		voiceTarget("Added latency in ms", trips[2].pairedWith(trips[0], difference), AtMost(1)) +
		voiceTarget("Percentage of the announcement", heard[2].list(), AtLeast(97))
}

// realTimeColumns returns a row's values without protection, with it, and with --unbuffered.
func (r results) realTimeColumns(row string, m metric) [3]byRound {
	return [3]byRound{
		r[series{row, m, bare.name}], r[series{row, m, current.name}], r[series{row + unbufferedSuffix, m, current.name}],
	}
}

func voiceTarget(what string, values []float64, target *Target) string {
	if len(values) == 0 {
		return ""
	}
	return fmt.Sprintf("- %s with --unbuffered: %s (%s to %s). The target of %s is %s.\n", what, number(median(values)),
		number(slices.Min(values)), number(slices.Max(values)), target, metOrMissed(target.met(median(values))))
}
