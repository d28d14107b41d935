package main

import (
	"strings"
	"testing"
)

func TestTargets(t *testing.T) {
	r := NewReport("x")
	for _, f := range []Figure{
		{Name: "at the limit", Value: 1.3, Target: AtMost(1.3), Samples: 1},
		{Name: "above", Value: 1.31, Unit: "x", Target: AtMost(1.3), Samples: 1},
		{Name: "below", Value: 40, Unit: "%", Target: AtLeast(50), Samples: 1},
		{Name: "enough", Value: 50, Target: AtLeast(50), Samples: 1},
		{Name: "only reported", Value: 0, Samples: 1},
	} {
		must(t, r.Add(f))
	}
	want := "failed: above is 1.31 x, at most 1.3; below is 40 %, at least 50"
	if err := r.missed(); err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if r.Figures[4].OK != nil {
		t.Error("a figure without a target was judged")
	}
	var b strings.Builder
	r.Table(&b)
	if n := strings.Count(b.String(), "MISSED"); n != 2 {
		t.Errorf("%d of 2 missed in\n%s", n, &b)
	}
}
