package main

import (
	"fmt"
	"math"
	"slices"

	"github.com/aclements/go-moremath/stats"
)

const (
	// medianConfidence is the level that benchstat uses. It needs six samples.
	medianConfidence = 0.95
	// ratioConfidence is higher, because one false alarm among a dozen ratios fails a run. It needs five samples of
	// each version.
	ratioConfidence = 0.99
)

// Interval is a confidence interval. Its methods of calculation assume nothing about the distribution of the samples,
// apart from their independence.
type Interval struct {
	Low        float64 `json:"low"`
	High       float64 `json:"high"`
	Confidence float64 `json:"confidence"`
}

func (i *Interval) String() string {
	if i == nil {
		return ""
	}
	return fmt.Sprintf("%s to %s (%.0f%%)", number(i.Low), number(i.High), 100*i.Confidence)
}

// medianInterval returns the interval that benchstat reports for a median, or nil if there are too few values.
func medianInterval(values []float64) *Interval {
	if len(values) == 0 {
		return nil
	}
	_, low, high := stats.QuantileCI(len(values), 0.5, medianConfidence).SampleCI(stats.Sample{Xs: values})
	if math.IsInf(low, 0) || math.IsInf(high, 0) {
		return nil
	}
	return &Interval{Low: low, High: high, Confidence: medianConfidence}
}

// ratioInterval returns the Hodges-Lehmann interval for the ratio of two quantities. It contains each factor that the
// Mann-Whitney U test, which benchstat uses, does not reject. The result is nil if there are too few values, or if a
// divisor is negative.
func ratioInterval(of, to []float64) *Interval {
	if len(of) == 0 || len(to) == 0 || slices.Min(to) < 0 {
		return nil
	}

	// Each end of the interval omits as many of the pairwise ratios as the largest U that the test rejects.
	u := stats.UDist{N1: len(of), N2: len(to)}
	omitted := -1
	for u.CDF(float64(omitted+1)) <= (1-ratioConfidence)/2 {
		omitted++
	}
	if omitted < 0 {
		return nil
	}

	var ratios []float64
	for _, dividend := range of {
		for _, divisor := range to {
			ratios = append(ratios, finiteRatio(dividend, divisor))
		}
	}
	slices.Sort(ratios)
	return &Interval{Low: ratios[omitted], High: ratios[len(ratios)-1-omitted], Confidence: ratioConfidence}
}

// finiteRatio divides two samples. A sample of zero is a valid result, but JSON has no infinity.
func finiteRatio(dividend, divisor float64) float64 {
	const largest = 1e6
	if dividend == divisor {
		return 1
	}
	return min(dividend/divisor, largest)
}
