package annex

import (
	"slices"
	"time"
)

// judge computes how well the loads were balanced, and the best possible result.
func (d *Division) judge(t *traffic) {
	best := slices.Clone(d.Moments)
	for i := range best {
		best[i].Flows = t.ideal(best[i].At)
	}
	d.Converge, d.Possible = balanced(d.Moments), balanced(best)
	after := 0
	for _, m := range d.Moments {
		if m.At >= SplitAt+d.Converge {
			d.Imbalance += m.imbalance()
			after++
		}
	}
	d.Imbalance /= float64(after)
}

func (m Moment) imbalance() float64 {
	a, b := float64(m.Flows[0]), float64(m.Flows[1])
	return max(a-b, b-a) / max(a+b, 1)
}

// balanced returns the time from the split until the loads stay balanced.
func balanced(list []Moment) time.Duration {
	at := SplitAt
	for _, m := range list {
		if m.At >= SplitAt && m.imbalance() >= balancedBelow {
			at = m.At + sampleInterval
		}
	}
	return at - SplitAt
}
