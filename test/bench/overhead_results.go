package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// metric is a quantity that a workload yields.
type metric struct {
	name, unit string
	detail     bool // It explains other results, and is left out of the table.
}

var (
	latency      = metric{"latency", "ms", false}
	addedLatency = metric{"added_latency", "ms", false}
	throughput   = metric{"throughput", "/s", false}
	bandwidth    = metric{"bandwidth", "MB/s", false}
	loopSpeed    = metric{"loop", "/s", false}
	latencyP90   = metric{"latency_p90", "ms", true}
	checkpoints  = metric{"checkpoints", "/s", true}
	pause        = metric{"pause", "ms", true}
	traffic      = metric{"traffic", "MB/s", true}
	primaryCPU   = metric{"primary_cpu", "ms per checkpoint", true}
	backupCPU    = metric{"backup_cpu", "ms per checkpoint", true}

	metrics = []metric{
		latency, addedLatency, throughput, bandwidth, loopSpeed,
		latencyP90, checkpoints, pause, traffic, primaryCPU, backupCPU,
	}
)

// sample is the result of one workload in one turn.
type sample map[metric]float64

func (s sample) String() string {
	var list []string
	for _, m := range metrics {
		if value, ok := s[m]; ok {
			list = append(list, m.name+"="+number(value))
		}
	}
	return strings.Join(list, " ")
}

// series identifies the values that the rounds have in common.
type series struct {
	workload string
	metric   metric
	variant  string
}

func (s series) String() string { return s.workload + "." + s.metric.name + "." + s.variant }

// results holds one value for each successful turn.
type results map[series][]float64

func (r results) add(workload, variant string, s sample) {
	for m, value := range s {
		key := series{workload, m, variant}
		r[key] = append(r[key], value)
	}
}

// comparison is the ratio of two medians.
type comparison struct {
	of, to series
	target *Target
}

func relativeTo(v variant, workload string, m metric, target *Target) comparison {
	return comparison{series{workload, m, current.name}, series{workload, m, v.name}, target}
}

var comparisons = []comparison{
	{series{"one_busy", latency, current.name}, series{"idle", latency, current.name}, AtMost(2.5)},
	relativeTo(bare, "one_busy", loopSpeed, AtLeast(0.7)),
	relativeTo(released, "all_busy", latency, AtMost(0.5)),
	relativeTo(released, "rate_150", latency, AtMost(0.75)),
	relativeTo(released, "idle", latency, AtMost(1)),
	relativeTo(released, "nginx_8", throughput, AtLeast(1.3)),
	relativeTo(released, "nginx_64", throughput, AtLeast(1.3)),
	relativeTo(released, "pgbench", throughput, AtLeast(1.4)),
	{series{"nginx_8", throughput, current.name}, series{"nginx_8", checkpoints, current.name}, AtLeast(7.5)},
}

// bounds are the targets that need no comparison.
var bounds = map[series]*Target{{"idle", checkpoints, current.name}: AtMost(sparseRate)}

// summarize replaces the figures of a report. It returns an error for each comparison that lacks results.
func (r results) summarize(report *Report) error {
	report.Figures = nil
	var errs []error
	for _, w := range slices.Concat(mainWorkloads, linkWorkloads, ioWorkloads) {
		for _, m := range metrics {
			for _, name := range []string{bare.name, current.name, released.name, restarting.name, "predicted"} {
				key := series{w.name, m, name}
				if values := r.values(key); len(values) > 0 {
					f := medianOf(key.String(), m.unit, w.how, values)
					f.Target, f.Detail = bounds[key], m.detail && bounds[key] == nil
					errs = append(errs, report.Add(f))
				}
			}
		}
	}
	for _, c := range comparisons {
		errs = append(errs, report.Add(ratioOf(fmt.Sprint(c.of, " / ", c.to), r[c.of], r[c.to], c.target)))
	}
	return errors.Join(errs...)
}

// values returns a series. It derives the added latency of the current source, for comparison with the prediction.
func (r results) values(key series) (values []float64) {
	without := r[series{key.workload, latency, bare.name}]
	if key.metric != addedLatency || key.variant != current.name || len(without) == 0 {
		return r[key]
	}
	for _, with := range r[series{key.workload, latency, current.name}] {
		values = append(values, with-median(without))
	}
	return values
}
