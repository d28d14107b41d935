package main

import (
	"fmt"
	"slices"
	"strings"
)

// tableRow is a line of the table in docs/benchmarks.md.
type tableRow struct {
	title, workload string
	metric          metric
	tuned, lean     *Target // for the ratios to targetRelease
}

// targetRelease is the release to which the targets refer. They depend on the machine, so a miss does not fail a run.
const targetRelease = "6a5a3e44"

var tableRows = []tableRow{
	{"Latency at 20 requests/s, ms", "idle", latency, AtMost(0.78), AtMost(0.62)},
	{"Pause, ms", "idle", pause, AtMost(0.6), AtMost(0.45)},
	{"Step 1: batching, ms", "idle", batching, nil, nil},
	{"Step 2: stopping, ms", "idle", stopping, nil, nil},
	{"Step 3: saving, ms", "idle", saving, nil, nil},
	{"Step 4: commit, ms", "idle", committing, nil, nil},
	{"Pause with four disks, ms", "four_disks", pause, nil, nil},
	{"nginx with 8 clients, requests/s", "nginx_8", throughput, AtLeast(1.25), AtLeast(1.4)},
	{"Download, MB/s", "download", bandwidth, nil, nil},
	{"Upload, MB/s", "upload", bandwidth, nil, nil},
	{"`pgbench`, transactions/s", "pgbench", throughput, nil, nil},
	{"`pgbench` with a 5 ms flush, transactions/s", "pgbench_flush", throughput, nil, nil},
	{"Daemons' CPU time when idle, ms/s", "daemons_idle", daemonsLoad, AtMost(0.8), nil},
	{"Daemons' CPU time per checkpoint, ms", "daemons_loaded", daemonsCPU, AtMost(0.8), nil},
}

const tableHeading = "| | Unprotected | Untuned | Tuned | Lean | `restart` mode | Release " +
	"| Tuned ÷ release | Lean ÷ release | Rounds |\n|---|---|---|---|---|---|---|---|---|---|\n"

// markdown returns the tables for the manual, each followed by its targets.
func (r results) markdown(release string) string {
	var table, targets strings.Builder
	for _, row := range tableRows {
		table.WriteString(r.tableLine(row))
		if strings.HasPrefix(release, targetRelease) {
			targets.WriteString(r.targetLine(row, "tuned", current, row.tuned))
			targets.WriteString(r.targetLine(row, "lean", lean, row.lean))
		}
	}
	for _, p := range predictions {
		targets.WriteString(r.predictionLine(p))
	}
	return tableHeading + table.String() + "\n" + targets.String() + r.realTimeMarkdown()
}

// tableLine returns nothing for a row that was not measured.
func (r results) tableLine(row tableRow) string {
	cells, most := []string{row.title}, 0
	for _, column := range []variant{bare, untuned, current, lean, restarting, released} {
		cell := ""
		for _, v := range variants {
			if values := r[series{row.workload, row.metric, v.name}]; v.column() == column.name && len(values) > 0 {
				cell, most = number(median(values.list())), max(most, len(values))
			}
		}
		cells = append(cells, cell)
	}
	if most == 0 {
		return ""
	}
	cells = append(cells, withRange(r.toRelease(row, current)), withRange(r.toRelease(row, lean)), fmt.Sprint(most))
	return "| " + strings.Join(cells, " | ") + " |\n"
}

func (r results) toRelease(row tableRow, v variant) []float64 {
	key := series{row.workload, row.metric, v.name}
	return r[key].pairedWith(r[key.of(released)], finiteRatio)
}

func withRange(ratios []float64) string {
	if len(ratios) == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f (%.2f–%.2f)", median(ratios), slices.Min(ratios), slices.Max(ratios))
}

func (r results) targetLine(row tableRow, guest string, v variant, target *Target) string {
	ratios := r.toRelease(row, v)
	if target == nil || len(ratios) == 0 {
		return ""
	}
	what, _, _ := strings.Cut(row.title, ",")
	return fmt.Sprintf("- %s, %s ÷ release: %.2f. The target of %s is %s.\n",
		what, guest, median(ratios), target, metOrMissed(target.met(median(ratios))))
}

// prediction names the turns in which the estimate of hamgr tune is compared with the real effect of its changes.
type prediction struct {
	title, row     string
	untuned, tuned variant
}

var predictions = []prediction{
	{"one disk", "idle", untuned, current},
	{"four disks", "four_disks", untunedFourDisks, tunedFourDisks},
}

func (r results) predictionLine(p prediction) string {
	key := series{p.row, pause, p.untuned.name}
	savings := r[key].pairedWith(r[key.of(p.tuned)], difference)
	estimates := r[series{p.row, predictedSaving, p.untuned.name}].list()
	if len(savings) == 0 || len(estimates) == 0 {
		return ""
	}
	measured, predicted := median(savings), median(estimates)
	return fmt.Sprintf("- Tuning with %s saves %s ms of the pause, and hamgr predicts %s. The target of ±33%% is %s.\n",
		p.title, number(measured), number(predicted),
		metOrMissed(max(predicted-measured, measured-predicted) <= measured/3))
}

func metOrMissed(met bool) string {
	if met {
		return "met"
	}
	return "missed"
}
