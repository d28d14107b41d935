package main

import (
	"context"
	"slices"

	"github.com/hamgr/hamgr/test/bench/internal/load"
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
