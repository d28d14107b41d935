package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/netspace"
	"github.com/hamgr/hamgr/test/testbed"
)

// workload is one row of the section overhead.
type workload struct {
	name, how string
	run       measurement
}

type measurement func(context.Context, *testbed.Bed, load.Client) (sample, error)

// sparseRate is a rate at which each request needs its own checkpoint, per second.
const sparseRate = 20

var (
	idleWorkload = workload{"idle", "nginx, 20 requests/s over 4 connections", requests(4, sparseRate)}
	busyWorkload = workload{
		"one_busy", "nginx, 20 requests/s over one connection, one busy vCPU", busy(1, requests(1, sparseRate)),
	}
	steadyWorkload = workload{"rate_150", "nginx, 150 requests/s over 64 connections", requests(64, 150)}
	trialWorkload  = workload{"trial_rate_150", steadyWorkload.how + ", during a trial load", steadyWorkload.run}

	// mainWorkloads run in every round. The database comes last, because it leaves background work behind.
	mainWorkloads = []workload{
		busyWorkload,
		idleWorkload,
		{"all_busy", "nginx, 20 requests/s over 4 connections, two busy vCPUs", busy(2, requests(4, sparseRate))},
		steadyWorkload,
		{"nginx_8", "wrk, 8 clients", longer(wrk(8))},
		{"nginx_64", "wrk, 64 clients", longer(wrk(64))},
		{"download", "one connection, default TCP buffers", transfer(load.Client.Download, 0)},
		{"upload", "one connection, default TCP buffers", transfer(load.Client.Upload, 0)},
		{"pgbench", "pgbench, 8 clients, 20,000 accounts", pgbench},
	}
	// linkWorkloads and ioWorkloads are the extra workloads.
	linkWorkloads = []workload{
		{"nginx_8_1gbit", "wrk, 8 clients, replicated over 1 Gbit/s", overGigabit(wrk(8))},
		{"pgbench_1gbit", "pgbench, 8 clients, replicated over 1 Gbit/s", overGigabit(pgbench)},
	}
	ioWorkloads = []workload{
		{"random_writes", "4 KiB each, 16 at a time, without the guest's page cache", randomWrites},
		{"download_large", "one connection, TCP buffers of up to 32 MiB", transfer(load.Client.Download, 32<<20)},
		{"upload_large", "one connection, TCP buffers of up to 32 MiB", transfer(load.Client.Upload, 32<<20)},
	}
)

// allWorkloads returns the rows of the section.
func allWorkloads() []workload {
	return slices.Concat(mainWorkloads, []workload{trialWorkload}, linkWorkloads, ioWorkloads)
}

// longer gives a measurement at least the duration of -wrk-seconds, unless it is only a warm-up.
func longer(m measurement) measurement {
	return func(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
		if c.Duration > warmUpTime {
			c.Duration = max(c.Duration, time.Duration(*wrkSeconds)*time.Second)
		}
		return m(ctx, bed, c)
	}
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

// pgbenchWarmUp is the time in which the server starts its processes and fills their caches, in seconds.
const pgbenchWarmUp = 3

func pgbench(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
	// pgbench may exit before it reports its last second.
	command := fmt.Sprintf("env PGSSLMODE=disable /opt/debian/pgbench -n -f /tmp/transfer.sql --random-seed %d "+
		"-h %s -U postgres -c 8 -P 1 -T %.0f postgres", c.Seed, lab.DebianIP, pgbenchWarmUp+c.Duration.Seconds()+1)
	text, err := onClient(ctx, bed, c, command)
	if err != nil {
		return nil, err
	}
	return steadyTransactions(text)
}

// steadyTransactions returns the throughput after the warm-up, from the progress reports of pgbench.
func steadyTransactions(text string) (sample, error) {
	var last, seconds, transactions float64
	for line := range strings.Lines(text) {
		var at, perSecond float64
		if _, err := fmt.Sscanf(line, "progress: %f s, %f tps", &at, &perSecond); err != nil {
			continue
		}
		if last >= pgbenchWarmUp {
			seconds, transactions = seconds+at-last, transactions+perSecond*(at-last)
		}
		last = at
	}
	if seconds == 0 {
		return nil, fmt.Errorf("pgbench reported no progress after its warm-up: %s", text)
	}
	return sample{throughput: transactions / seconds}, nil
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
