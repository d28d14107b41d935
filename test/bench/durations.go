package main

import (
	"context"
	"time"
)

func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func us(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

func all(list []time.Duration) (out []float64) {
	for _, d := range list {
		out = append(out, us(d))
	}
	return out
}
