package main

import "errors"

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

// compared lists the metrics in which the current source must not regress.
var compared = map[metric]direction{
	latency: lowerIsBetter, throughput: higherIsBetter, bandwidth: higherIsBetter, loopSpeed: higherIsBetter,
}

// summarize replaces the figures of a report.
func (r results) summarize(report *Report) error {
	figures := r.medians()
	figures = append(figures, r.trialEffects()...)
	for _, other := range []variant{bare, released, control} {
		figures = append(figures, r.ratiosTo(other)...)
	}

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
			figures = append(figures, ratioOf(during.String()+" / "+steadyWorkload.name, r[during], r[steady]))
		}
	}
	return figures
}

// ratiosTo compares the current source with another variant. The ratios to an unprotected guest have no verdict,
// because they are the overhead itself.
func (r results) ratiosTo(other variant) (figures []Figure) {
	for _, w := range allWorkloads() {
		for _, m := range metrics {
			key := series{w.name, m, current.name}
			of, to := r[key], r[series{w.name, m, other.name}]
			d, ok := compared[m]
			if !ok || len(of) == 0 || len(to) == 0 {
				continue
			}

			name := key.String() + " / " + other.name
			if other == bare {
				figures = append(figures, ratioOf(name, of, to))
			} else {
				figures = append(figures, compareVersions(name, of, to, d))
			}
		}
	}
	return figures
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
