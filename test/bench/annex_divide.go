package main

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/test/bench/annex"
)

// divide measures Figures A.1 and A.2.
func (a *annexResult) divide(_ context.Context, r *run) (err error) {
	r.say("2,000 new flows a second are divided")
	if a.division, err = annex.Divide(16*time.Second, 10_000); err != nil {
		return err
	}
	d := a.division
	most := 0.0
	for _, m := range d.Moments {
		most = max(most, 100*m.Detoured)
	}
	const how = "2,000 new flows a second, 10,000 at a time, through real taps, bridges and hamgr's programs; " +
		"each guest is replaced by a process that keeps state for each flow"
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
