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
	only      []variant // those that take part; nil for all that have one disk
	extra     bool      // -extra-rounds limits its rounds
}

func newRow(name, how string, run measurement, only ...variant) workload {
	return workload{name: name, how: how, run: run, only: only}
}

func extraRow(name, how string, run measurement, only ...variant) workload {
	return workload{name: name, how: how, run: run, only: only, extra: true}
}

func (w workload) includes(v variant) bool {
	return w.only == nil && v.moreDisks == 0 || slices.Contains(w.only, v)
}

type measurement func(context.Context, *testbed.Bed, load.Client) (sample, error)

// sparseRate is a rate at which each request needs its own checkpoint, per second.
const sparseRate = 20

var (
	buffered = []variant{untuned, current, lean, released, control}

	idleWorkload   = newRow("idle", "nginx, 20 requests/s over 4 connections", requests(4, sparseRate))
	steadyWorkload = newRow("rate_150", "nginx, 150 requests/s over 64 connections", requests(64, 150))
	trialWorkload  = newRow("trial_rate_150", steadyWorkload.how+", during a trial load", steadyWorkload.run, buffered...)
)

// stages groups the rows. Each stage completes its rounds before the next one starts. A guest exists from the first
// stage that needs it until the last.
var stages = [][]workload{
	// These guests come first and are then removed, because the memory does not suffice for all guests at once.
	{newRow("four_disks", idleWorkload.how+", three more disks", idleWorkload.run, untunedFourDisks, tunedFourDisks)},
	// The daemons are compared while both clusters have a single guest.
	{
		newRow("daemons_idle", "one guest without requests", noRequests, current, released),
		newRow("daemons_loaded", idleWorkload.how, idleWorkload.run, current, released),
	},
	// The applications are also removed before most other guests start.
	{pairWorkload},
	// hamgr tune predicts from all pauses so far, so the untuned guest may have no heavier load before this row.
	{idleWorkload},
	{
		newRow("one_busy", "nginx, 20 requests/s over one connection, one busy vCPU", busy(1, requests(1, sparseRate))),
		newRow("all_busy", idleWorkload.how+", two busy vCPUs", busy(2, idleWorkload.run)),
		voiceWorkload, unbuffered(voiceWorkload),
		announcementWorkload, unbuffered(announcementWorkload),
		newRow("queries", "SQL queries in a row", queries),
		newRow("queries_busy", "SQL queries in a row, one busy vCPU", busy(1, queries), buffered...),
		steadyWorkload,
		newRow("nginx_8", "wrk, 8 clients", longer(wrk(8))),
		newRow("nginx_64", "wrk, 64 clients", longer(wrk(64))),
		extraRow("nginx_8_1gbit", "wrk, 8 clients, replicated over 1 Gbit/s", overGigabit(wrk(8)), buffered...),
	},
	// The long turns come late, so that -time-limit takes rounds only from them.
	{
		newRow("download", "one connection, default TCP buffers", transfer(load.Client.Download, 0)),
		newRow("upload", "one connection, default TCP buffers", transfer(load.Client.Upload, 0)),
		extraRow("download_large", "one connection, TCP buffers of up to 32 MiB", transfer(load.Client.Download, 32<<20)),
		extraRow("upload_large", "one connection, TCP buffers of up to 32 MiB", transfer(load.Client.Upload, 32<<20)),
		newRow("pgbench", "pgbench, 8 clients, 20,000 accounts", pgbench),
		newRow("pgbench_flush", "pgbench, 8 clients, 5 ms for each flush on the primary", withSlowFlush(pgbench)),
		extraRow("pgbench_1gbit", "pgbench, 8 clients, replicated over 1 Gbit/s", overGigabit(pgbench), buffered...),
		extraRow("random_writes", "4 KiB each, 16 at a time, without the guest's page cache", randomWrites),
	},
	{trialWorkload},
}

// allWorkloads returns the rows of the section.
func allWorkloads() []workload { return slices.Concat(stages...) }
