package main

import "testing"

func TestSteadyTransactions(t *testing.T) {
	const warmUp = "pgbench (17.6)\nprogress: 8.0 s, 1.0 tps, lat 900.000 ms stddev 1.000, 0 failed\n"
	if got, err := steadyTransactions(warmUp); err == nil {
		t.Errorf("got %v from the warm-up alone, want an error", got)
	}
	if got, err := steadyTransactions(warmUp + "pgbench: error: aborted\nprogress: 9.0 s, 1.0 tps\n"); err == nil {
		t.Errorf("got %v after a client has failed, want an error", got)
	}
	got, err := steadyTransactions(warmUp + "progress: 9.0 s, 10.0 tps, lat\nprogress: 11.0 s, 40.0 tps, lat\n")
	if got[throughput] != 30 || err != nil {
		t.Errorf("got %v and error %v, want 30 per second", got, err)
	}
}
