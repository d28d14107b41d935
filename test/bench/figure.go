package main

// Figure is one thing measured.
type Figure struct {
	Name    string             `json:"name"`
	Value   float64            `json:"value"`
	Outcome string             `json:"outcome,omitempty"` // replaces the value, if there is none
	Unit    string             `json:"unit"`
	Target  *Target            `json:"target,omitempty"` // nil if the figure is only reported
	OK      *bool              `json:"ok,omitempty"`     // whether the target was reached, if there is one
	Samples int                `json:"samples"`          // the number of samples behind Value; How describes them
	Parts   map[string]float64 `json:"parts,omitempty"`  // its components, in the same unit unless their names give another
	How     string             `json:"how"`
	Detail  bool               `json:"-"` // The figure is left out of the table.

	Interval *Interval `json:"interval,omitempty"` // of Value; nil if there are too few samples
	Verdict  Verdict   `json:"verdict,omitempty"`  // only for a comparison of two versions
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
