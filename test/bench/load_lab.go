package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// loadLab is one of the two labs of the section load.
type loadLab struct {
	workloadLab
	name   string   // of the version that it runs
	flags  []string // of hamgr protect
	rounds []loadRound
}

// loadRound has the results without protection, with protection, and with protection over a link of 1 Gbit/s.
type loadRound struct{ without, with, gigabit turn }

func (l *loadLab) prepare(ctx context.Context) error {
	if err := l.StartDebian(ctx, func(string) {}, testbed.Tune...); err != nil {
		return err
	}
	if err := l.FillDatabase(ctx); err != nil {
		return err
	}
	if _, err := l.Host("client").Exec(ctx, "sh", "-c", l.CopyToDebian("/opt/hamgr/bin/workload", "/root/workload")); err != nil {
		return err
	}
	_, err := l.all(ctx, false) // The emulator translates the guest's programs on their first use.
	return err
}

func (l *loadLab) round(ctx context.Context) (err error) {
	var r loadRound
	if r.without, err = l.all(ctx, false); err != nil {
		return err
	}
	err = subject{l.Bed, "h1", "debian"}.while(ctx, buffer, func() (err error) {
		if r.with, err = l.all(ctx, true); err != nil {
			return err
		}
		r.gigabit = turn{}
		return l.limited(ctx, "h1", "1gbit", func() error { return l.throughput(ctx, r.gigabit, false) })
	}, l.flags...)
	l.rounds = append(l.rounds, r)
	l.say("%s\n  without: %v\n  with: %v\n  1 Gbit/s: %v", l.name, r.without, r.with, r.gigabit)
	return err
}

// String lists a turn for the progress output.
func (t turn) String() string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(t)) {
		list = append(list, fmt.Sprintf("%s=%.3g", name, t[name]))
	}
	return strings.Join(list, " ")
}

// sampleOf runs one of workloadList.
func (l *loadLab) sampleOf(ctx context.Context, name string) ([]float64, error) {
	i := slices.IndexFunc(workloadList, func(w workload) bool { return w.name == name })
	return l.sample(ctx, workloadList[i], *loadSeconds)
}

// all runs every workload of a round.
func (l *loadLab) all(ctx context.Context, protected bool) (turn, error) {
	t := turn{}
	latency, err := l.sampleOf(ctx, "latency")
	if err != nil {
		return nil, err
	}
	t["latency"] = latency[0]
	if err := l.besideBusyLoop(ctx, t); err != nil {
		return nil, err
	}
	if err := l.throughput(ctx, t, protected); err != nil {
		return nil, err
	}
	if !protected {
		peak, err := l.sampleOf(ctx, "nginx_64")
		if err != nil {
			return nil, err
		}
		l.half = peak[0] / 2
	}
	atHalf, err := l.sampleOf(ctx, "half_load_latency")
	if err != nil {
		return nil, err
	}
	t["half_load_latency"], t["half_load_served"] = atHalf[0], atHalf[len(atHalf)-1]
	return t, nil
}

// besideBusyLoop measures the latency while one vCPU is busy, and the speed of the loop that keeps it so.
func (l *loadLab) besideBusyLoop(ctx context.Context, t turn) error {
	start := fmt.Sprintf("rm -f /tmp/spin; /root/workload -for %ds spin >/tmp/spin 2>&1 </dev/null &", *loadSeconds+1)
	if text, err := l.InDebian(ctx, start); err != nil {
		return fmt.Errorf("start the busy loop: %w: %s", err, text)
	}
	latency, err := l.sampleOf(ctx, "latency")
	if err != nil {
		return err
	}
	result := workload{name: "busy loop", guest: "timeout 30 sh -c 'until test -s /tmp/spin; do sleep 0.5; done'; cat /tmp/spin"}
	speed, err := l.sample(ctx, result, 0)
	if err != nil {
		return err
	}
	t["busy_latency"], t["busy_loop"] = latency[0], speed[0]
	return nil
}

// throughput runs nginx and pgbench, and optionally measures their replication traffic.
func (l *loadLab) throughput(ctx context.Context, t turn, withTraffic bool) error {
	for _, name := range []string{"nginx_8", "pgbench"} {
		var before, after traffic
		var err error
		if withTraffic {
			if before, err = l.traffic(ctx); err != nil {
				return err
			}
		}
		rate, err := l.sampleOf(ctx, name)
		if err != nil {
			return err
		}
		t[name] = rate[0]
		if !withTraffic {
			continue
		}
		if after, err = l.traffic(ctx); err != nil {
			return err
		}
		t[name+"_traffic"] = (after.checkpoints - before.checkpoints) / (after.wholePages - before.wholePages)
		t[name+"_wire"] = (after.wire - before.wire) / after.at.Sub(before.at).Seconds() / 1e6
	}
	return nil
}

// traffic has byte counters of the guest's host.
type traffic struct {
	at                            time.Time
	checkpoints, wholePages, wire float64
}

func (l *loadLab) traffic(ctx context.Context) (traffic, error) {
	const wholePage = 4112 // with the header of its record
	g, err := l.debian(ctx)
	if err != nil {
		return traffic{}, err
	}
	wire, err := l.counter(ctx, "h1", "cat /sys/class/net/eth0/statistics/tx_bytes")
	return traffic{time.Now(), float64(g.Stats.BytesSent), float64((g.Stats.Pages - g.Stats.ZeroPages) * wholePage), wire}, err
}

func (l *loadLab) counter(ctx context.Context, host, script string) (float64, error) {
	text, err := l.Host(host).Exec(ctx, "sh", "-c", script)
	if err != nil {
		return 0, fmt.Errorf("%s: %w: %s", script, err, text)
	}
	return strconv.ParseFloat(strings.TrimSpace(text), 64)
}

// limited does something while a host's link to the cluster network has a limited rate.
func (l *loadLab) limited(ctx context.Context, host, rate string, do func() error) error {
	if err := l.LimitLink(ctx, host, rate); err != nil {
		return err
	}
	err := do()
	return errors.Join(err, l.LimitLink(ctx, host, ""))
}

// burst has the protected guest rewrite its memory with random data for a minute, at four times the rate of its link.
func (l *loadLab) burst(ctx context.Context) error {
	if text, err := l.Protect(ctx, "h1", "debian", "--backup", "h2"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	before, err := l.debian(ctx)
	if err != nil {
		return err
	}
	err = l.limited(ctx, before.Primary, "100mbit", func() error {
		_, err := l.sample(ctx, workload{name: "burst", guest: "/root/workload -for 60s -rate 12200 dirty"}, 0)
		return err
	})
	if err != nil {
		return err
	}
	after, err := l.debian(ctx)
	if err != nil {
		return err
	}
	f := Figure{Name: "burst_protection_lost_" + l.name, Samples: 1, How: "1 if 50 MB/s of random pages over 100 Mbit/s ended it"}
	if after.Generation != before.Generation {
		f.Value = 1
	}
	if l.name == "current" {
		f.Target = AtMost(0)
	}
	_, err = l.Tell(ctx, "h1", "unprotect", "debian")
	return errors.Join(err, l.Add(f))
}
