package backlog

import (
	"math"
	"testing"
	"time"
)

func TestWhichFlushesShowALatency(t *testing.T) {
	// flushOf is a flush of exactly so many extents.
	flushOf := func(extents, took float64) sample {
		return sample{least: Load{Extents: extents}, most: Load{Extents: extents}, took: took}
	}
	for name, c := range map[string]struct {
		flushes []sample
		want    float64
	}{
		"the same size":        {[]sample{flushOf(100, 2), flushOf(100, 2)}, 0},
		"a smaller one":        {[]sample{flushOf(100, 2), flushOf(50, 2)}, 2},
		"a larger one":         {[]sample{flushOf(50, 2), flushOf(100, 2)}, 2},
		"a larger, slower one": {[]sample{flushOf(50, 1), flushOf(100, 2)}, 0},
		"then a quick one":     {[]sample{flushOf(100, 2), flushOf(50, 2), flushOf(50, 0.5)}, 0.5},
		"then a slow one":      {[]sample{flushOf(100, 2), flushOf(50, 2), flushOf(500, 5)}, 2 * latencyKept},
	} {
		d := NewDevice()
		for _, s := range c.flushes {
			d.learnLatency(s)
		}
		if math.Abs(d.latency-c.want) > 1e-9 {
			t.Errorf("%s: got a latency of %g s, want %g", name, d.latency, c.want)
		}
	}
}

func TestAccountIsIdleOnlyAfterItsLastFlush(t *testing.T) {
	d, now := NewDevice(), time.Unix(1, 0)
	a := d.Open()
	want := func(when string, idle, flushing bool) {
		t.Helper()
		if a.Idle() != idle || (len(d.active) == 0) != idle || (a.Flushing(now) > 0) != flushing {
			t.Errorf("%s: got idle = %t, %d active accounts and a flush of %v", when, a.Idle(), len(d.active), a.Flushing(now))
		}
	}
	scatter(a, now, 100)
	want("after writes", false, false)
	beginFlush(t, a, now)
	want("during their flush", false, true)
	a.EndFlush(now.Add(Limit))
	want("after it", true, false)

	scatter(a, now, 100)
	beginFlush(t, a, now)
	if scatter(a, now, 100); a.BeginFlush(now) {
		t.Error("got two flushes at a time")
	}
	a.EndFlush(now.Add(Limit))
	if want("with newer writes", false, false); a.dirty.Extents != 100 {
		t.Errorf("got %g extents for pages that were written again, want 100", a.dirty.Extents)
	}
}

func TestFlushReturnsCreditAtHalfSpeedUntilItIsOverdue(t *testing.T) {
	a, now := NewDevice().Open(), time.Unix(1, 0)
	scatter(a, now, 200)
	beginFlush(t, a, now)
	for _, c := range []struct {
		after time.Duration
		want  int64
	}{{0, -100}, {Limit / 2, -75}, {Limit, -50}} {
		if got, _ := a.Credit(now.Add(c.after)); got.Writes != c.want {
			t.Errorf("got a credit of %d writes after %v, want %d", got.Writes, c.after, c.want)
		}
	}
}

func TestDebtOfALogIsNotMultiplied(t *testing.T) {
	a, now := NewDevice().Open(), time.Unix(1, 0)
	scatter(a, now, 199)
	for i := range uint64(150) {
		a.Write(now, 1<<30+i*pageSize, pageSize, false)
	}
	if got, _ := a.Credit(now); got.Writes != -100 {
		t.Errorf("got a credit of %d writes, want -100", got.Writes)
	}
}
