package main

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		ratio                *Interval
		ofLatency, ofTraffic Verdict
	}{
		{ratio: nil, ofLatency: tooFewSamples, ofTraffic: tooFewSamples},
		{ratio: &Interval{Low: 0.5, High: 2}, ofLatency: withinNoise, ofTraffic: withinNoise},
		{ratio: &Interval{Low: 1.05, High: 3}, ofLatency: worse, ofTraffic: better},
		{ratio: &Interval{Low: 1.15, High: 1.2}, ofLatency: regression, ofTraffic: better},
		{ratio: &Interval{Low: 0.3, High: 0.95}, ofLatency: better, ofTraffic: worse},
		{ratio: &Interval{Low: 0, High: 0.85}, ofLatency: better, ofTraffic: regression},
	} {
		t.Run(c.ratio.String(), func(t *testing.T) {
			if got := judge(c.ratio, lowerIsBetter); got != c.ofLatency {
				t.Errorf("got %q if lower is better, want %q", got, c.ofLatency)
			}
			if got := judge(c.ratio, higherIsBetter); got != c.ofTraffic {
				t.Errorf("got %q if higher is better, want %q", got, c.ofTraffic)
			}
		})
	}
}

// simulatedRun describes a run with twelve figures, whose samples have independent log-normal noise.
type simulatedRun struct {
	rounds   int
	noise    float64 // the standard deviation of a sample's logarithm
	stalls   float64 // the share of the samples that are three times as slow
	slowdown float64 // of the current source, in the first figure only
}

func (s simulatedRun) latencies(random *rand.Rand, median float64) (values []float64) {
	for range s.rounds {
		value := median * math.Exp(s.noise*random.NormFloat64())
		if random.Float64() < s.stalls {
			value *= 3
		}
		values = append(values, value)
	}
	return values
}

func (s simulatedRun) fails(t *testing.T, random *rand.Rand) bool {
	var report Report
	slowdown := s.slowdown
	for range 12 {
		must(t, report.Add(compareVersions("x", s.latencies(random, slowdown), s.latencies(random, 1), lowerIsBetter)))
		slowdown = 1
	}
	return report.missed() != nil
}

// TestShareOfFailingRuns shows the rate of false alarms, and how large a regression must be to be found. With a noise
// of 0.25, the fastest and the slowest of six samples typically differ by a factor of 1.9.
func TestShareOfFailingRuns(t *testing.T) {
	const runs = 1000
	for _, c := range []struct {
		name            string
		run             simulatedRun
		atLeast, atMost float64
	}{
		{name: "same version", run: simulatedRun{rounds: 6, noise: 0.25, slowdown: 1}, atMost: 0.02},
		{name: "with stalls", run: simulatedRun{rounds: 6, noise: 0.25, stalls: 0.1, slowdown: 1}, atMost: 0.02},
		{name: "same version, twice the noise", run: simulatedRun{rounds: 6, noise: 0.5, slowdown: 1}, atMost: 0.04},
		{name: "same version, quiet", run: simulatedRun{rounds: 6, noise: 0.05, slowdown: 1}},
		{name: "same version, three rounds", run: simulatedRun{rounds: 3, noise: 0.25, slowdown: 1}},
		{name: "twice as slow", run: simulatedRun{rounds: 6, noise: 0.25, slowdown: 2}, atLeast: 0.75, atMost: 1},
		{name: "three times as slow", run: simulatedRun{rounds: 6, noise: 0.25, slowdown: 3}, atLeast: 0.99, atMost: 1},
		{name: "30% slower, quiet", run: simulatedRun{rounds: 6, noise: 0.05, slowdown: 1.3}, atLeast: 0.95, atMost: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			failed := 0
			for range runs {
				if c.run.fails(t, random) {
					failed++
				}
			}

			share := float64(failed) / runs
			t.Logf("%d of %d runs failed", failed, runs)
			if share < c.atLeast || share > c.atMost {
				t.Errorf("got %v of the runs failing, want %v to %v", share, c.atLeast, c.atMost)
			}
		})
	}
}
