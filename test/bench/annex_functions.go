package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/test/bench/annex"
)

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
			trips[by], echo = append(trips[by], microseconds(took)...), append(echo, microseconds(back)...)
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
