package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"text/tabwriter"
)

// Table is the report for people.
func (r *Report) Table(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	fmt.Fprintf(t, "FIGURE\tVALUE\tINTERVAL\tRANGE\tSAMPLES\tVERDICT\n")
	for _, f := range r.Figures {
		if !f.Detail {
			fmt.Fprintf(t, "%s\t%s %s\t%s\t%s\t%d\t%s%s\n",
				f.Name, cmp.Or(f.Outcome, number(f.Value)), f.Unit, f.Interval,
				spread(f), f.Samples, f.Target, verdict(f))
		}
	}
}

// spread returns the range of a figure's samples, if it is known.
func spread(f Figure) string {
	low, ok := f.Parts["min"]
	if !ok || low >= f.Parts["max"] {
		return ""
	}
	return number(low) + " to " + number(f.Parts["max"])
}

func verdict(f Figure) string {
	if f.OK == nil || *f.OK {
		return string(f.Verdict)
	}
	return "  MISSED"
}

// number has three digits, and no more than it needs.
func number(v float64) string {
	if math.Abs(v) >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}
