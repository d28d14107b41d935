package main

import (
	"math"
	"slices"
)

// quantile of a few numbers: the one at that place, NaN if there is none.
func quantile(list []float64, q float64) float64 {
	if len(list) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(list))
	return s[int(math.Round(q*float64(len(s)-1)))]
}

// median is the middle one, or the mean of the two there.
func median(list []float64) float64 {
	if len(list) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(list))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// medianOf returns a figure with the median and the range of some values.
func medianOf(name, unit, how string, values []float64) Figure {
	return Figure{
		Name: name, Value: median(values), Unit: unit, Samples: len(values), How: how,
		Parts: map[string]float64{"min": quantile(values, 0), "max": quantile(values, 1)},
	}
}

// ratioOf returns a figure with the ratio of two medians.
func ratioOf(name string, of, to []float64, target *Target) Figure {
	return Figure{
		Name: name, Value: median(of) / median(to), Target: target, Samples: min(len(of), len(to)),
		How: "ratio of the medians",
	}
}

// notClearlyWorse returns the ratio of the current source's median to the release's. The source is clearly worse if
// the ratio exceeds a tolerance, and each of its values is worse than each of the release's. Fewer than three values
// say little about their range, so the tolerance is then wider.
func notClearlyWorse(name string, current, release []float64, worseIfHigher bool) Figure {
	tolerance := 1.2
	if min(len(current), len(release)) < 3 {
		tolerance = 1.5
	}
	target, lower, higher := AtMost(tolerance), release, current
	if !worseIfHigher {
		target, lower, higher = AtLeast(1/tolerance), current, release
	}
	f := ratioOf(name, current, release, target)
	f.Noise = !target.met(f.Value) && quantile(higher, 0) <= quantile(lower, 1)
	return f
}
