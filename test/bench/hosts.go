package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// hosts is what hamgr does on hosts with many guests, and with large ones.
var hosts = section{name: "hosts", limit: 20 * time.Minute, run: measureHosts}

const (
	crowdSize = 32
	hugeMiB   = 8192
)

func measureHosts(ctx context.Context, r *run) error {
	for _, part := range []func(*run, context.Context) error{(*run).crowd, (*run).huge} {
		if err := part(r, ctx); err != nil {
			return err
		}
	}
	return nil
}

// crowd is a host with many guests that have the same backup, and dies.
func (r *run) crowd(ctx context.Context) error {
	r.say("a lab of three hosts, %d guests on one", crowdSize)
	b, err := testbed.Up(ctx, testbed.Options{Hosts: 3, Out: filepath.Join(r.out, "crowd"), Progress: io.Discard})
	if err != nil {
		return err
	}
	defer b.Down()
	if err := b.WaitCluster(ctx); err != nil {
		return err
	}
	if err := r.idle(ctx, b); err != nil {
		return err
	}
	c, err := b.StartCrowd(ctx, "h1", crowdSize)
	if err != nil {
		return err
	}
	r.say("all answer; protecting them")
	if err := c.Protect(ctx, "h1", "--backup", "h2"); err != nil {
		return err
	}
	if err := wait(ctx, idleRest); err != nil {
		return err
	}
	o, err := c.LoseHost(ctx, "h1", "h2")
	r.say("the host has died: %d guests answer again, after %.0f ms", len(o.Back), o.Back)
	for _, f := range []Figure{
		{Name: "guests_on_host", Value: crowdSize, Samples: 1, How: "small guests of one host, all with the same backup"},
		{Name: "guests_back", Value: float64(len(o.Back)), Target: AtLeast(crowdSize), Samples: 1, How: "of these, those that answered a ping again after their host had lost its power"},
		{Name: "back_p99_ms", Value: quantile(o.Back, 0.99), Unit: "ms", Samples: len(o.Back), Parts: map[string]float64{"p50": median(o.Back)},
			How: "from the power-off to a guest's first answer; each was asked every 200 ms"},
		{Name: "virsh_list_ms", Value: quantile(o.Lists, 1), Unit: "ms", Samples: len(o.Lists), Parts: map[string]float64{"p50": median(o.Lists)},
			How: "the slowest virsh list on the backup from the power-off on"},
	} {
		if err := r.Add(f); err != nil {
			return err
		}
	}
	return err
}

const (
	idleRest = 5 * time.Second // for a cluster that has just begun
	idleTime = 15 * time.Second
)

// idle is what hamgr takes of hosts without guests.
func (r *run) idle(ctx context.Context, b *testbed.Bed) error {
	used := func() (ms map[string]float64, err error) {
		ms = map[string]float64{}
		for _, name := range b.Nodes() {
			if ms[name], err = processorTime(ctx, b.Host(name), "hamgr"); err != nil {
				return nil, err
			}
		}
		return ms, nil
	}
	time.Sleep(idleRest)
	from := time.Now()
	before, err := used()
	if err != nil {
		return err
	}
	time.Sleep(idleTime)
	after, err := used()
	if err != nil {
		return err
	}
	took, parts, most := float64(time.Since(from).Milliseconds()), map[string]float64{}, 0.0
	for name, ms := range after {
		parts[name] = 100 * (ms - before[name]) / took
		most = max(most, parts[name])
	}
	return r.Add(Figure{Name: "idle_node_cpu_percent", Value: most, Unit: "%", Samples: len(parts), Parts: parts,
		How: "processor time of hamgr on the busiest of three hosts, all managers, without a guest; in percent of one core"})
}

// share is what programs take to run guests on a host, in percent of one core.
func share(ctx context.Context, hosts ...*lab.Host) (percent float64, err error) {
	used := func() (all float64) {
		for _, program := range programs {
			for _, h := range hosts {
				ms, e := processorTime(ctx, h, program)
				all, err = all+ms, errors.Join(err, e)
			}
		}
		return all
	}
	from, before := time.Now(), used()
	err = errors.Join(err, wait(ctx, idleTime))
	return 100 * (used() - before) / float64(time.Since(from).Milliseconds()), err
}

// processorTime is what the processes of a program on a host have had since they were started, in ms (schedstat in proc(5)).
func processorTime(ctx context.Context, h *lab.Host, program string) (ms float64, err error) {
	text, err := h.Exec(ctx, "sh", "-c", "for p in $(pgrep "+program+"); do cat /proc/$p/task/*/schedstat; done")
	if err != nil {
		return 0, fmt.Errorf("%s: processor time of %s: %w", h.Name, program, err)
	}
	for line := range strings.Lines(text) {
		var ns float64
		if _, err := fmt.Sscan(line, &ns); err != nil {
			return 0, fmt.Errorf("%s: processor time of %s: %w", h.Name, program, err)
		}
		ms += ns / 1e6
	}
	return ms, nil
}

// huge is the first copy of a large guest.
func (r *run) huge(ctx context.Context) error {
	p, err := r.lab(ctx, hugeMiB)
	if err != nil {
		return err
	}
	defer p.Down()
	from := time.Now()
	if text, err := p.Protect(ctx, "h1", "g1"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	took := time.Since(from).Seconds()
	r.say("protected after %.1f s", took)
	return r.Add(Figure{Name: "first_copy_8gib_s", Value: took, Unit: "s", Samples: 1,
		How: "hamgr protect of an idle guest of 8 GiB, until its first checkpoint was committed"})
}
