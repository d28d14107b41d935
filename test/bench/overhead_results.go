package main

import (
	"errors"
	"maps"
	"slices"
)

// series identifies the values that the rounds have in common.
type series struct {
	workload string
	metric   metric
	variant  string
}

func (s series) String() string { return s.workload + "." + s.metric.name + "." + s.variant }

// of returns the same series for another variant.
func (s series) of(v variant) series { return series{s.workload, s.metric, v.name} }

// byRound holds the value of each successful turn.
type byRound map[int]float64

func (b byRound) list() []float64 { return slices.Sorted(maps.Values(b)) }

// pairedWith combines the values of each round in which both turns have succeeded.
func (b byRound) pairedWith(other byRound, combine func(own, other float64) float64) (values []float64) {
	for round, own := range b {
		if value, ok := other[round]; ok {
			values = append(values, combine(own, value))
		}
	}
	return values
}

func difference(a, b float64) float64 { return a - b }

type results map[series]byRound

func (r results) add(workload, variant string, round int, s sample) {
	for m, value := range s {
		key := series{workload, m, variant}
		if r[key] == nil {
			r[key] = byRound{}
		}
		r[key][round] = value
	}
}

// compared lists the metrics in which the current source must not regress.
var compared = map[metric]direction{
	latency: lowerIsBetter, throughput: higherIsBetter, bandwidth: higherIsBetter, loopSpeed: higherIsBetter,
}

// summarize replaces the figures of a report.
func (r results) summarize(report *Report) error {
	figures := r.medians()
	figures = append(figures, r.trialEffects()...)
	for _, other := range []variant{bare, untuned, released, control} {
		figures = append(figures, r.ratios(current, other)...)
	}
	figures = append(figures, r.ratios(lean, released)...)

	report.Figures = nil
	var errs []error
	for _, f := range figures {
		errs = append(errs, report.Add(f))
	}
	return errors.Join(errs...)
}

// medians returns a figure for each series that has values.
func (r results) medians() (figures []Figure) {
	for _, w := range allWorkloads() {
		for _, m := range metrics {
			for _, v := range variants {
				key := series{w.name, m, v.name}
				if values := r.values(key); len(values) > 0 {
					f := medianOf(key.String(), m.unit, w.how, values)
					f.Detail = m.detail
					figures = append(figures, f)
				}
			}
		}
	}
	return figures
}

// trialEffects returns the ratios of the latency during a trial load to that in the steady state.
func (r results) trialEffects() (figures []Figure) {
	for _, v := range variants {
		during, steady := series{trialWorkload.name, latency, v.name}, series{steadyWorkload.name, latency, v.name}
		if len(r[during]) > 0 && len(r[steady]) > 0 {
			name := during.String() + " / " + steadyWorkload.name
			figures = append(figures, ratioOf(name, r[during].list(), r[steady].list()))
		}
	}
	return figures
}

// ratios compares the turns of two variants round by round. Only a comparison of versions has a verdict.
func (r results) ratios(v, other variant) (figures []Figure) {
	for _, w := range allWorkloads() {
		for _, m := range metrics {
			key := series{w.name, m, v.name}
			of, to := r[key], r[key.of(other)]
			ratios := of.pairedWith(to, finiteRatio)
			d, ok := compared[m]
			if !ok || len(ratios) == 0 {
				continue
			}

			f := medianOf(key.String()+" / "+other.name, "", "median of the ratios within each round", ratios)
			f.Interval = ratioInterval(of.list(), to.list())
			if v == current && (other == released || other == control) {
				f.Verdict = judge(f.Interval, d)
			}
			figures = append(figures, f)
		}
	}
	return figures
}

// values returns a series. It derives the added latency of the current source.
func (r results) values(key series) []float64 {
	if key.metric != addedLatency || key.variant != current.name {
		return r[key].list()
	}
	key.metric = latency
	return r[key].pairedWith(r[key.of(bare)], difference)
}
