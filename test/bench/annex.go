package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/bench/annex"
)

// annexes repeats the measurements in Annex A of NFV-REL 002 with hamgr.
var annexes = section{name: "annex", limit: 30 * time.Minute, run: measureAnnex}

// published are the figures of ETSI GS NFV-REL 002 V1.1.1, Annex A.
var published = struct {
	converge  float64 // s (A.1)
	imbalance float64 // % (A.1)
	detour    float64 // µs (A.2)
	traffic   float64 // % (A.2)

	// These are the median latencies of Figure A.3 in µs: without protection, and with FTMB (replay), Pico
	// (checkpoints of an application) and Remus (checkpoints of a VM).
	plain, ftmb, pico, remus float64

	loss   map[annex.Function]float64 // % of the throughput, with replay (A.4)
	vmLoss float64                    // %: "an order of magnitude" (A.4)
	replay [2]float64                 // the shortest and the longest time, in ms (A.5)
}{
	converge: 5.6, imbalance: 10, detour: 10, traffic: 50,
	plain: 70, ftmb: 100, pico: 8570, remus: 50070,
	loss:   map[annex.Function]float64{annex.NAT: 12.5, annex.Monitor: 22, annex.Balancer: 30},
	vmLoss: 90,
	replay: [2]float64{10, 270},
}

// annexResult holds the measurements that the picture shows.
type annexResult struct {
	division annex.Division
	packets  map[annex.Protection][]float64 // in µs, for packets that start a flow of the NAT
	guest    []float64                      // the same in a protected VM
	vmLoss   map[annex.Function]float64     // in percent of a VM's packets
	loss     map[annex.Function]float64     // in percent of a core's packets, in replay mode
	replay   map[annex.Function][]float64   // in ms, for each of annex.Intervals
}

func measureAnnex(ctx context.Context, r *run) error {
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	a := &annexResult{
		vmLoss: map[annex.Function]float64{},
		loss:   map[annex.Function]float64{},
		replay: map[annex.Function][]float64{},
	}
	for _, step := range []func(context.Context, *run) error{a.divide, a.functions, a.replays, a.guests} {
		if err := errors.Join(step(ctx, r), ctx.Err()); err != nil {
			return err
		}
	}
	return a.draw(filepath.Join(r.out, "annex.svg"))
}
