package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
)

// failover measures how soon a cluster acts, and that it does not act without need. The last three parts measure the
// steps of an outage for one guest each.
var failover = inParts("failover", part{"series", measureSeries}, part{"decision", measureDecision},
	outagesOf("echo", echoOutages), outagesOf("minimal", minimalOutages), outagesOf("debian", debianOutages))

var powerOffs = flag.Int("power-offs", 5, "part decision and section upload: power failures in each lab")

const (
	hostDeaths = 30
	qemuDeaths = 20
	drains     = 10
	busyFor    = 10 * time.Minute
)

// measureDecision compares the managers' decision after a power failure, and the later steps of the failover, with the
// release's. The guest writes to its disk, which the failover has to flush.
func measureDecision(ctx context.Context, r *run) error {
	return r.compareLabs(ctx, func(v variant, program string) (costs []cost, err error) {
		r.say("%s: a guest with a disk", v.name)
		g, err := r.minimal(ctx, v.name, program, image.Disk{SizeMiB: 64})
		if err != nil {
			return nil, err
		}
		defer g.Down()
		measured, err := g.protectAndLosePower(ctx, *powerOffs)
		for _, step := range []timing{untilDecision, untilResume, firstResponse} {
			costs = append(costs, cost{name: step.name, unit: "ms", how: step.how, value: median(measured[step])})
		}
		return costs, err
	})
}

// measureSeries repeats each kind of event many times in one lab.
func measureSeries(ctx context.Context, r *run) error {
	g, err := r.minimal(ctx, "", "")
	if err != nil {
		return err
	}
	defer g.Down()
	for _, step := range []func(context.Context) error{g.hostDeaths, g.qemuDeaths, g.drains, g.busy} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// protectAndLosePower protects the guest, and returns the timings of a number of power failures.
func (g watchedGuest) protectAndLosePower(ctx context.Context, times int) (timings, error) {
	_, err := g.Protect(ctx, "h1", g.name)
	measured := timings{}
	for i := 0; i < times && err == nil; i++ {
		err = g.losePower(ctx, measured)
	}
	return measured, err
}

func (g watchedGuest) hostDeaths(ctx context.Context) error {
	measured, err := g.protectAndLosePower(ctx, hostDeaths)
	if err != nil {
		return err
	}
	parts := map[string]float64{"leaders_lost": float64(len(measured[withElection]))}
	for name, step := range map[string]timing{"detection": untilDecision, "restoring": restoring, "client": clientDelay} {
		parts[name+"_p50"], parts[name+"_p99"] = median(measured[step]), quantile(measured[step], 0.99)
	}
	figure := func(name string, value float64, parts map[string]float64, how string) Figure {
		return Figure{Name: "power-off to " + name, Value: value, Unit: "ms", Samples: hostDeaths, Parts: parts, How: how}
	}
	detect, first := measured[untilDecision], measured[firstResponse]
	return g.Add(
		figure("decision, p50", median(detect), nil, "to the time in the failover's Raft entry, with the defaults"),
		figure("decision, p99", quantile(detect, 0.99), nil, "the worst but none of so few"),
		figure("first reply, p50", median(first), parts,
			"on the TCP connection that was there before, asked every 8 ms on the average; client: what both ends retransmit when"),
		figure("first reply, p99", quantile(first, 0.99), parts, "the worst but none of so few"))
}

// qemuDeaths kills QEMU under the guest; its host lives.
func (p *guestLab) qemuDeaths(ctx context.Context) error {
	var found []float64
	for i := range qemuDeaths {
		g, err := p.protectedAgain(ctx, "h1", 0)
		if err != nil {
			return err
		}
		text, err := p.Run(ctx, g.Primary, `pid=$(pgrep -x qemu-system-x86); date +%s%N; kill -9 $pid`)
		if err != nil {
			return fmt.Errorf("%w: %s", err, text)
		}
		ns, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		if err != nil {
			return err
		}
		if _, err := p.protectedAgain(ctx, "h1", g.Generation); err != nil {
			return err
		}
		decided, _, err := p.LastFailover(ctx, "h1")
		if err != nil {
			return err
		}
		found = append(found, ms(decided.Sub(time.Unix(0, ns))))
		p.say("QEMU killed, %d of %d: decision after %.1f ms", i+1, qemuDeaths, found[i])
	}
	return p.Add(medianOf("QEMU killed to decision, p50", "ms",
		"kill -9 on the primary's host, to the time in the failover's Raft entry", found))
}

// drains drains the guest's host repeatedly.
func (g watchedGuest) drains(ctx context.Context) error {
	var gaps, own []float64
	for i := range drains {
		before, err := g.protectedAgain(ctx, "h1", 0)
		if err != nil {
			return err
		}
		gap, samples, err := g.gapOf(ctx, "h1", "sh", "-c", "hamgr drain $0 --yes && hamgr undrain $0", before.Primary)
		if err != nil {
			return err
		}
		_, running, err := g.LastFailover(ctx, "h1")
		if err != nil {
			return err
		}
		gaps, own = append(gaps, gap), append(own, ms(firstAfter(samples, running).Sub(running)))
		g.say("drain %d of %d: longest gap %.0f ms, %.0f of it from the guest's start to its response", i+1, drains, gap, own[i])
	}
	return g.Add(Figure{Name: "drain of one VM, longest gap", Value: quantile(gaps, 1), Unit: "ms", Samples: len(gaps),
		Parts: map[string]float64{"p50": median(gaps), "guest_p50": median(own), "guest_max": quantile(own, 1)},
		How: "between two responses on one TCP connection, in the worst drain. The guest's part lasts from its start to its " +
			"response, because its emulator must translate all code again"})
}

// busy keeps both cores, or all there are, busy: nobody may be suspected for that.
func (p *guestLab) busy(ctx context.Context) error {
	before, err := p.suspicions(ctx)
	if err != nil {
		return err
	}
	p.say("all cores are busy for %v", busyFor)
	if err := burn(ctx, busyFor); err != nil {
		return err
	}
	after, err := p.suspicions(ctx)
	if err != nil {
		return err
	}
	return p.Add(Figure{Name: "false suspicions, all cores busy", Value: after - before, Unit: "", Samples: int(busyFor.Minutes()),
		How: fmt.Sprintf("in %v with a protected guest, a busy loop at usual priority on each core: how often any of three nodes began to suspect another", busyFor)})
}

// suspicions is how often any node has begun to suspect another.
func (p *guestLab) suspicions(ctx context.Context) (n float64, err error) {
	for _, h := range []string{"h1", "h2", "h3"} {
		s, err := p.Status(ctx, h)
		if err != nil {
			return 0, err
		}
		for _, x := range s.Nodes {
			n += float64(x.Suspicions)
		}
	}
	return n, nil
}

// burn keeps every core busy for d.
func burn(ctx context.Context, d time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	var all sync.WaitGroup
	for range runtime.NumCPU() {
		all.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	all.Wait()
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ctx.Err()
	}
	return nil
}
