package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"
)

// busy keeps both cores, or all there are, busy: nobody may be suspected for that.
func (p *guestLab) busy(ctx context.Context) error {
	before, err := p.suspicions(ctx)
	if err != nil {
		return err
	}
	p.say("all cores are busy for %v", busyFor)
	if err := burn(ctx, busyFor); err != nil {
		return err
	}
	after, err := p.suspicions(ctx)
	if err != nil {
		return err
	}
	return p.Add(Figure{Name: "false suspicions, all cores busy", Value: after - before, Unit: "", Samples: int(busyFor.Minutes()),
		How: fmt.Sprintf("in %v with a protected guest, a busy loop at usual priority on each core: how often any of three nodes began to suspect another", busyFor)})
}

// suspicions is how often any node has begun to suspect another.
func (p *guestLab) suspicions(ctx context.Context) (n float64, err error) {
	for _, h := range []string{"h1", "h2", "h3"} {
		s, err := p.Status(ctx, h)
		if err != nil {
			return 0, err
		}
		for _, x := range s.Nodes {
			n += float64(x.Suspicions)
		}
	}
	return n, nil
}

// burn keeps every core busy for d.
func burn(ctx context.Context, d time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	var all sync.WaitGroup
	for range runtime.NumCPU() {
		all.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	all.Wait()
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ctx.Err()
	}
	return nil
}
