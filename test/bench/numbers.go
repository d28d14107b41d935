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

// medianOf returns a figure with the median of some values, its confidence interval, and their range.
func medianOf(name, unit, how string, values []float64) Figure {
	return Figure{
		Name: name, Value: median(values), Interval: medianInterval(values), Unit: unit, Samples: len(values), How: how,
		Parts: map[string]float64{"min": quantile(values, 0), "max": quantile(values, 1)},
	}
}

// ratioOf returns a figure with the ratio of two medians, and its confidence interval.
func ratioOf(name string, of, to []float64) Figure {
	return Figure{
		Name: name, Value: median(of) / median(to), Interval: ratioInterval(of, to), Samples: min(len(of), len(to)),
		How: "ratio of the medians",
	}
}
