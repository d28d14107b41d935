package main

// tolerance is the factor by which the current source may be worse than the version that it is compared with.
const tolerance = 1.1

// direction says which values of a quantity are desirable.
type direction int

const (
	lowerIsBetter direction = iota
	higherIsBetter
)

// Verdict is what a confidence interval shows about the current source.
type Verdict string

// Only a regression fails a run.
const (
	regression    Verdict = "REGRESSION" // worse by more than the tolerance
	worse         Verdict = "worse"      // but perhaps within the tolerance
	better        Verdict = "better"
	withinNoise   Verdict = "no clear difference"
	tooFewSamples Verdict = "too few samples"
)

// compareVersions returns the ratio of the current source's values to those of another version, with a verdict.
func compareVersions(name string, current, other []float64, d direction) Figure {
	f := ratioOf(name, current, other)
	f.Verdict = judge(f.Interval, d)
	return f
}

// judge interprets the interval of a ratio whose dividend is the current source.
func judge(ratio *Interval, d direction) Verdict {
	if ratio == nil {
		return tooFewSamples
	}

	// These are the least and the greatest factor by which the current source is worse.
	least, greatest := ratio.Low, ratio.High
	if d == higherIsBetter {
		least, greatest = 1/ratio.High, 1/ratio.Low
	}
	switch {
	case least > tolerance:
		return regression
	case least > 1:
		return worse
	case greatest < 1:
		return better
	}
	return withinNoise
}
