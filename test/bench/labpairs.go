package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
)

var leastPairs = flag.Int("labs", 1,
	"sections with separate labs for the release: the least number of labs for each version; 6 gives all intervals")

// confirmingPairs is the number of labs for each version at which a ratio has a confidence interval.
const confirmingPairs = 5

// cost is one result of a lab. Lower values are better.
type cost struct {
	name, unit, how string
	value           float64
}

// labMeasurement starts a lab with a variant's hamgr, and returns the same costs in the same order each time. An empty
// program is the current source.
type labMeasurement func(v variant, program string) ([]cost, error)

// labPairs holds the costs of each completed lab, by variant. A lab yields only one sample of each cost, because the
// measurements within a lab share the machine's speed at that time, and so are not independent.
type labPairs map[variant][][]cost

// compareLabs measures the current source and the release in separate labs, and reports their costs and ratios.
func (r *run) compareLabs(ctx context.Context, measure labMeasurement) error {
	program, err := r.releaseProgram(ctx)
	if err != nil {
		return err
	}
	pairs := labPairs{}
	err = pairs.collect(*leastPairs, program, measure)
	return errors.Join(err, pairs.summarize(r.Report))
}

// collect runs at least the given number of pairs of labs, and more of them while a regression is suspected.
func (p labPairs) collect(least int, releaseProgram string, measure labMeasurement) error {
	programs := map[variant]string{released: releaseProgram}
	order := []variant{current, released}
	for pair := 0; pair < max(least, 1) || pair < confirmingPairs && p.suspectsRegression(); pair++ {
		for _, v := range order {
			costs, err := measure(v, programs[v])
			if err != nil {
				return fmt.Errorf("%s: %w", v.name, err)
			}
			p[v] = append(p[v], costs)
		}
		slices.Reverse(order) // This cancels out a steady drift in the machine's speed.
	}
	return nil
}

// suspectsRegression reports whether confirmingPairs could still show a regression. At that number of pairs, the
// interval of a ratio starts at the current source's best value divided by the release's worst, which more labs can
// only lower.
func (p labPairs) suspectsRegression() bool {
	for i := range p[current][0] {
		if slices.Min(p.values(current, i)) > tolerance*slices.Max(p.values(released, i)) {
			return true
		}
	}
	return false
}

// values returns the samples of the cost at an index.
func (p labPairs) values(v variant, index int) (values []float64) {
	for _, costs := range p[v] {
		values = append(values, costs[index].value)
	}
	return values
}

// summarize adds the median of each cost to a report, and its comparison with the release if that was measured.
func (p labPairs) summarize(report *Report) error {
	if len(p[current]) == 0 {
		return nil
	}
	var errs []error
	for i, c := range p[current][0] {
		now, before := p.values(current, i), p.values(released, i)
		errs = append(errs, report.Add(medianOf(c.name+".current", c.unit, c.how, now)))
		if len(before) > 0 {
			errs = append(errs,
				report.Add(medianOf(c.name+".release", c.unit, c.how, before)),
				report.Add(compareVersions(c.name+".current / release", now, before, lowerIsBetter)))
		}
	}
	return errors.Join(errs...)
}
