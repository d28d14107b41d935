package main

import "testing"

func TestMedianInterval(t *testing.T) {
	for _, c := range []struct {
		name   string
		values []float64
		want   string
	}{
		{name: "no values"},
		{name: "five values", values: []float64{1, 2, 3, 4, 5}},
		{name: "six values", values: []float64{6, 1, 2, 3, 4, 5}, want: "1 to 6 (95%)"},
		{name: "ten values", values: []float64{100, 1, 2, 3, 4, 5, 6, 7, 8, 9}, want: "2 to 9 (95%)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := medianInterval(c.values).String(); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestRatioInterval(t *testing.T) {
	for _, c := range []struct {
		name   string
		of, to []float64
		want   string
	}{
		{name: "no divisors", of: []float64{1}},
		{name: "four each", of: []float64{5, 6, 7, 8}, to: []float64{1, 2, 3, 4}},
		{name: "a negative divisor", of: []float64{5, 6, 7, 8, 9}, to: []float64{-1, 1, 2, 3, 4}},
		{name: "one zero", of: []float64{6, 7, 8, 9, 10}, to: []float64{0, 1, 2, 3, 4}, want: "1.5 to 1000000 (99%)"},
		{name: "only zeros", of: make([]float64, 5), to: make([]float64, 5), want: "1 to 1 (99%)"},
		{name: "five each", of: []float64{6, 7, 8, 9, 10}, to: []float64{1, 2, 3, 4, 5}, want: "1.2 to 10 (99%)"},
		{
			name: "six each omit two ratios at each end",
			of:   []float64{10, 20, 30, 40, 50, 60}, to: []float64{1, 2, 3, 4, 5, 6}, want: "2.5 to 40 (99%)",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := ratioInterval(c.of, c.to).String(); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
