package main

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/internal/driver"
)

// counters are the totals of a protection.
type counters struct {
	at                    time.Time
	generation            uint64
	checkpoints, bytes    float64
	paused                float64 // in ms
	primaryCPU, backupCPU float64 // of the daemons, in ms
}

func (l *overheadLab) counters(ctx context.Context) (c counters, err error) {
	g, err := l.AwaitProtected(ctx, "h1", 30*time.Second, driver.On("h1"), driver.WithStats())
	if err != nil {
		return c, err
	}

	c.at, c.generation = time.Now(), g.Generation
	c.checkpoints, c.bytes = float64(g.Stats.Epochs), float64(g.Stats.BytesSent)
	if g.Stats.Rate > 0 { // Rate and Stood are averages over the same period.
		c.paused = g.Stats.Stood / 100 * c.bytes / g.Stats.Rate * 1000
	}
	if c.primaryCPU, err = daemonCPU(l.Host("h1").Pid()); err != nil {
		return c, err
	}
	c.backupCPU, err = daemonCPU(l.Host("h2").Pid())
	return c, err
}

// measure runs a workload, and adds what its checkpoints have cost. A guest that was not protected throughout is an
// error, because it would have been faster.
func (l *overheadLab) measure(ctx context.Context, v variant, w workload, c load.Client) (sample, error) {
	if v.mode == unprotected {
		return w.run(ctx, l.Bed, c)
	}
	before, err := l.counters(ctx)
	if err != nil {
		return nil, err
	}
	s, err := w.run(ctx, l.Bed, c)
	if err != nil {
		return nil, err
	}
	after, err := l.counters(ctx)
	if err != nil {
		return nil, err
	}
	if after.generation != before.generation {
		return nil, errors.New("the guest lost its replica")
	}
	if v.mode == buffer && c.Period == nil { // With a period, the counters also cover the time before it.
		seconds, n := after.at.Sub(before.at).Seconds(), after.checkpoints-before.checkpoints
		s[checkpoints], s[traffic] = n/seconds, (after.bytes-before.bytes)/seconds/1e6
		s[pause] = (after.paused - before.paused) / n
		s[primaryCPU], s[backupCPU] = (after.primaryCPU-before.primaryCPU)/n, (after.backupCPU-before.backupCPU)/n
	}
	return s, nil
}
