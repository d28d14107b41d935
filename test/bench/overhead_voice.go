package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/testbed"
)

const (
	// shortestCall has 250 packets, so that a single one decides neither the p99 nor a percent of the audio.
	shortestCall = 5 * time.Second

	unbufferedSuffix = "_unbuffered"
)

var (
	voiceWorkload        = extraRow("voice", "an echo of 50 RTP packets/s", voiceEcho, bare, current)
	announcementWorkload = extraRow("announcement", "50 RTP packets/s by the guest's timer", announcement, bare, current)
)

func voiceEcho(ctx context.Context, _ *testbed.Bed, c load.Client) (sample, error) {
	c.Duration = max(c.Duration, shortestCall)
	trips, err := c.VoiceRoundTrips(ctx)
	return sample{latency: median(trips), latencyP99: quantile(trips, 0.99)}, err
}

func announcement(ctx context.Context, _ *testbed.Bed, c load.Client) (sample, error) {
	c.Duration = max(c.Duration, shortestCall)
	percent, err := c.Announcement(ctx)
	return sample{audio: percent}, err
}

// unbuffered returns a row in which the tuned guest's voice is exempt from buffering. The guest has that option only
// during the turn, so that the other rows show the default.
func unbuffered(w workload) workload {
	run := func(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
		if _, err := bed.Protect(ctx, "h1", current.name, "--unbuffered", fmt.Sprint("udp:", load.VoicePort)); err != nil {
			return nil, err
		}
		s, err := w.run(ctx, bed, c)
		_, cleared := bed.Protect(context.WithoutCancel(ctx), "h1", current.name, "--unbuffered", "")
		return s, errors.Join(err, cleared)
	}
	return extraRow(w.name+unbufferedSuffix, w.how+", with --unbuffered", run, current)
}
