package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/bench/annex"
)

// annexes repeats the measurements in Annex A of NFV-REL 002 with hamgr.
var annexes = section{name: "annex", limit: 30 * time.Minute, run: measureAnnex}

// published are the figures of ETSI GS NFV-REL 002 V1.1.1, Annex A. Latencies are medians of Figure A.3, for FTMB (replay), Pico (checkpoints of an
// application) and Remus (checkpoints of a VM).
var published = struct {
	converge, imbalance, detour, traffic float64 // s, %, µs, % (A.1)
	plain, ftmb, pico, remus             float64 // µs (A.3)
	loss                                 map[annex.Function]float64
	vmLoss                               float64    // %: "an order of magnitude" (A.4)
	replay                               [2]float64 // ms (A.5)
}{
	5.6, 10, 10, 50, 70, 100, 8570, 50070,
	map[annex.Function]float64{annex.NAT: 12.5, annex.Monitor: 22, annex.Balancer: 30}, 90, [2]float64{10, 270},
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
		vmLoss: map[annex.Function]float64{}, loss: map[annex.Function]float64{}, replay: map[annex.Function][]float64{},
	}
	for _, step := range []func(context.Context, *run) error{a.divide, a.functions, a.replays, a.guests} {
		if err := errors.Join(step(ctx, r), ctx.Err()); err != nil {
			return err
		}
	}
	return a.draw(filepath.Join(r.out, "annex.svg"))
}

// divide measures Figures A.1 and A.2.
func (a *annexResult) divide(_ context.Context, r *run) (err error) {
	r.say("2,000 new flows a second are divided")
	if a.division, err = annex.Divide(16*time.Second, 10_000); err != nil {
		return err
	}
	d, most := a.division, 0.0
	for _, m := range d.Moments {
		most = max(most, 100*m.Detoured)
	}
	const how = "2,000 new flows a second, 10,000 at a time, through real taps, bridges and hamgr's programs; in the place of each guest a process that keeps a state for each flow"
	return errors.Join(
		r.Add(Figure{
			Name: "A.1: time until the loads differ by less than 10 %", Value: d.Converge.Seconds(), Unit: "s",
			Samples: d.Flows,
			Parts:   map[string]float64{"possible": d.Possible.Seconds(), "published": published.converge},
			How:     how + "; possible: what the lengths of the flows allow",
		}),
		r.Add(Figure{
			Name: "A.1: difference of the loads after that", Value: 100 * d.Imbalance, Unit: "%",
			Samples: len(d.Moments), Parts: map[string]float64{"published": published.imbalance}, How: how,
		}),
		r.Add(Figure{
			Name: "A.1: packets that reached an instance without the state of their flow", Value: float64(d.Wrong),
			Target: AtMost(0), Samples: d.Packets, How: how,
		}),
		r.Add(Figure{
			Name: "A.2: latency of the detour", Value: us(d.Detour - d.Direct), Unit: "µs",
			Samples: d.Trips,
			Parts:   map[string]float64{"direct": us(d.Direct), "detour": us(d.Detour), "published": published.detour},
			How:     "medians of round trips to one instance, by the other one's host and directly, by turns",
		}),
		r.Add(Figure{
			Name: "A.2: more traffic between the hosts, at most", Value: most, Unit: "%",
			Samples: len(d.Moments), Parts: map[string]float64{"published": published.traffic},
			How: how + "; of the clients' packets, in one second",
		}))
}

// functions measures Figures A.3 and A.4. The variants take turns in short rounds, so that other load on the machine
// affects them equally.
func (a *annexResult) functions(ctx context.Context, r *run) error {
	r.say("network functions on two hosts")
	p, err := annex.NewPair()
	if err != nil {
		return err
	}
	defer p.Close()
	for _, f := range annex.Functions {
		if err := a.latency(ctx, r, p, f); err != nil {
			return err
		}
	}
	return a.speed(ctx, r, p)
}

func (a *annexResult) latency(ctx context.Context, r *run, p *annex.Pair, f annex.Function) error {
	const rounds, packets = 20, 250
	var echo []float64
	trips := map[annex.Protection][]float64{}
	if f == annex.NAT { // The published figure shows the NAT.
		a.packets = trips
	}
	for round := range rounds {
		for i := range annex.Protections {
			by := annex.Protections[(round+i)%len(annex.Protections)]
			took, back, err := p.Latency(f, by, packets)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			trips[by], echo = append(trips[by], all(took)...), append(echo, all(back)...)
		}
	}
	plain := trips[annex.None]
	var errs []error
	for _, by := range []annex.Protection{annex.Replay, annex.Buffer} {
		l := trips[by]
		errs = append(errs, r.Add(Figure{
			Name: fmt.Sprintf("A.3: added latency of a %v, %v, median", f, by), Value: median(l) - median(plain),
			Unit: "µs", Samples: len(l),
			Parts: map[string]float64{
				"unprotected": median(plain), "protected": median(l), "unprotected_p99": quantile(plain, 0.99),
				"protected_p99": quantile(l, 0.99), "echo_between_hosts": median(echo),
				"published": published.ftmb - published.plain,
			},
			How: "of packets that begin a flow: those that change no state wait for nothing. " +
				"echo_between_hosts is the round trip of 64 bytes between the two processes, without a function",
		}))
	}
	return errors.Join(errs...)
}

func (a *annexResult) speed(ctx context.Context, r *run, p *annex.Pair) error {
	const rounds, window = 100, 30 * time.Millisecond
	var errs []error
	for _, f := range annex.Functions {
		r.say("throughput: %v", f)
		each := map[annex.Protection][]float64{}
		for round := range rounds + 1 {
			for i := range annex.Protections {
				by, d := annex.Protections[(round+i)%len(annex.Protections)], window
				if round == 0 { // This round creates most of the flows.
					d = time.Second
				}
				took, err := p.Speed(f, by, d)
				if err := errors.Join(err, ctx.Err()); err != nil {
					return err
				}
				if round > 0 {
					each[by] = append(each[by], us(took))
				}
			}
		}
		for _, by := range []annex.Protection{annex.Replay, annex.Buffer} {
			var less []float64
			for i, with := range each[by] {
				less = append(less, 100*(1-each[annex.None][i]/with))
			}
			if by == annex.Replay {
				a.loss[f] = median(less)
			}
			errs = append(errs, r.Add(Figure{
				Name: fmt.Sprintf("A.4: less throughput of a %v, %v", f, by), Value: median(less), Unit: "%",
				Samples: rounds,
				Parts: map[string]float64{
					"unprotected_us": median(each[annex.None]), "protected_us": median(each[by]),
					"published": published.loss[f],
				},
				How: fmt.Sprintf(
					"packets that a core handles, by the processor time of the function's process, "+
						"under as much load as it can take; compared with a program that does the same with "+
						"ordinary maps; the median of %d rounds of %v", rounds, window),
			}))
		}
	}
	return errors.Join(errs...)
}

// replays measures Figure A.5.
func (a *annexResult) replays(ctx context.Context, r *run) error {
	const times = 15
	r.say("replay of logs")
	var errs []error
	for _, f := range annex.Functions {
		took := make([][]float64, len(annex.Intervals))
		for range times {
			list, err := annex.ReplayTime(f)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return fmt.Errorf("replay of a %v: %w", f, err)
			}
			for i, t := range list {
				took[i] = append(took[i], ms(t))
			}
		}
		parts := map[string]float64{"published": published.replay[1]}
		for i, interval := range annex.Intervals {
			a.replay[f] = append(a.replay[f], median(took[i]))
			parts[fmt.Sprint("log_of_", interval)] = median(took[i])
		}
		errs = append(errs, r.Add(Figure{
			Name:  fmt.Sprintf("A.5: replay of %v, %v", annex.Intervals[len(took)-1], f),
			Value: median(took[len(took)-1]), Unit: "ms", Samples: times, Parts: parts,
			How: fmt.Sprintf(
				"from when the backup gets a log that was kept back, of %d packets a second, "+
					"until it has handled it; without that it is always up to date", annex.PerSecond),
		}))
	}
	return errors.Join(errs...)
}
