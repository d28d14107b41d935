package main

import "time"

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func us(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// microseconds converts a list of durations.
func microseconds(list []time.Duration) (out []float64) {
	for _, d := range list {
		out = append(out, us(d))
	}
	return out
}
