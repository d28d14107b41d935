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
	trialTime    = metric{"sampled", "s", false}
	latencyP90   = metric{"latency_p90", "ms", true}
	checkpoints  = metric{"checkpoints", "/s", true}
	pause        = metric{"pause", "ms", true}
	traffic      = metric{"traffic", "MB/s", true}
	primaryCPU   = metric{"primary_cpu", "ms per checkpoint", true}
	backupCPU    = metric{"backup_cpu", "ms per checkpoint", true}

	metrics = []metric{
		latency, addedLatency, throughput, bandwidth, loopSpeed, trialTime,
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

func (c comparison) String() string { return fmt.Sprint(c.of, " / ", c.to) }

func relativeTo(v variant, workload string, m metric, target *Target) comparison {
	return comparison{series{workload, m, current.name}, series{workload, m, v.name}, target}
}

// trialEffect compares the latency during a trial load with that in the steady state.
func trialEffect(v variant, target *Target) comparison {
	return comparison{series{trialWorkload.name, latency, v.name}, series{steadyWorkload.name, latency, v.name}, target}
}

var comparisons = []comparison{
	trialEffect(current, AtMost(1.25)),
	trialEffect(released, nil),
	relativeTo(baseline, "nginx_8", throughput, AtLeast(0.95)),
	relativeTo(baseline, "nginx_64", throughput, AtLeast(0.95)),
}

// worseIfHigher lists the metrics that are compared with the release's.
var worseIfHigher = map[metric]bool{latency: true, throughput: false, bandwidth: false, loopSpeed: false}

// summarize replaces the figures of a report. It returns an error for each chosen target that lacks results.
func (r results) summarize(report *Report, chosen selection) error {
	report.Figures = nil
	var errs []error
	var againstRelease []Figure
	names := []string{bare.name, current.name, released.name, baseline.name, restarting.name}
	for _, w := range allWorkloads() {
		for _, m := range metrics {
			for _, name := range names {
				key := series{w.name, m, name}
				if values := r.values(key); len(values) > 0 {
					f := medianOf(key.String(), m.unit, w.how, values)
					f.Detail = m.detail
					errs = append(errs, report.Add(f))
				}
			}
			c := relativeTo(released, w.name, m, nil)
			higher, compared := worseIfHigher[m]
			hasTarget := slices.ContainsFunc(comparisons, func(other comparison) bool {
				return other.of == c.of && other.to == c.to
			})
			if compared && !hasTarget && len(r[c.of]) > 0 && len(r[c.to]) > 0 {
				againstRelease = append(againstRelease, notClearlyWorse(c.String(), r[c.of], r[c.to], higher))
			}
		}
	}
	for _, f := range againstRelease {
		errs = append(errs, report.Add(f))
	}
	for _, c := range comparisons {
		err := report.Add(ratioOf(c.String(), r[c.of], r[c.to], c.target))
		if c.target != nil && chosen.hasSeries(c.of) && chosen.hasSeries(c.to) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// values returns a series. It derives the added latency of the current source.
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
