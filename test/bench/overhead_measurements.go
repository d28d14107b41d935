package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/netspace"
	"github.com/hamgr/hamgr/test/testbed"
)

// longer gives a measurement at least the duration of -wrk-seconds.
func longer(m measurement) measurement {
	return func(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
		c.Duration = max(c.Duration, time.Duration(*wrkSeconds)*time.Second)
		return m(ctx, bed, c)
	}
}

func noRequests(ctx context.Context, _ *testbed.Bed, c load.Client) (sample, error) {
	return sample{}, wait.Sleep(ctx, c.Duration)
}

func requests(connections, perSecond int) measurement {
	return func(ctx context.Context, _ *testbed.Bed, c load.Client) (sample, error) {
		all, err := c.Latencies(ctx, connections, perSecond)
		if err == nil && len(all) == 0 {
			err = errors.New("no request was sent during the measurement")
		}
		return sample{latency: median(all), latencyP90: quantile(all, 0.9)}, err
	}
}

func busy(cpus int, beside measurement) measurement {
	return func(ctx context.Context, bed *testbed.Bed, c load.Client) (s sample, err error) {
		speed, err := c.Spin(ctx, cpus, func() (err error) {
			s, err = beside(ctx, bed, c)
			return err
		})
		if err != nil {
			return nil, err
		}
		s[loopSpeed] = speed
		return s, nil
	}
}

func wrk(clients int) measurement {
	return func(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
		command := fmt.Sprintf("wrk -t1 -c%d -d%.0f http://%s/", clients, c.Duration.Seconds(), lab.DebianIP)
		text, err := onClient(ctx, bed, c, command)
		if err != nil {
			return nil, err
		}
		_, figure, _ := strings.Cut(text, "Requests/sec:")
		var perSecond float64
		if _, err := fmt.Sscan(figure, &perSecond); err != nil {
			return nil, fmt.Errorf("wrk printed no rate: %s", text)
		}
		return sample{throughput: perSecond}, nil
	}
}

// onClient runs a load generator on the client host.
func onClient(ctx context.Context, bed *testbed.Bed, c load.Client, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Duration+time.Minute)
	defer cancel()
	return bed.Run(ctx, "client", "exec "+command)
}

func overGigabit(m measurement) measurement {
	return func(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
		if err := bed.LimitLink(ctx, "h1", "1gbit"); err != nil {
			return nil, err
		}
		s, err := m(ctx, bed, c)
		return s, errors.Join(err, bed.LimitLink(context.WithoutCancel(ctx), "h1", ""))
	}
}

func randomWrites(ctx context.Context, _ *testbed.Bed, c load.Client) (sample, error) {
	c.Duration /= 2
	perSecond, err := c.Writes(ctx)
	return sample{throughput: perSecond}, err
}

func transfer(direction func(load.Client, context.Context) (float64, error), buffers int) measurement {
	return func(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
		err := netspace.Of(bed.Host("client").Pid(), func() error { return load.LimitBuffers(buffers) })
		if err := errors.Join(err, c.LimitBuffers(ctx, buffers)); err != nil {
			return nil, err
		}
		perSecond, err := direction(c, ctx)
		return sample{bandwidth: perSecond / 1e6}, err
	}
}
