package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/testbed"
)

// hosts measures what hamgr costs on hosts with many guests, and with a large one.
var hosts = inParts("hosts",
	part{"crowd", measureCrowd}, part{"density", measureDensity}, part{"daemons", measureDaemons}, part{"huge", measureHuge})

const (
	crowdSize = 32
	hugeMiB   = 8192
)

// measureCrowd compares the CPU time that protection costs for many idle guests with the release's. The first lab,
// which has the current source, also measures the hosts without guests, and the failure of the guests' host.
func measureCrowd(ctx context.Context, r *run) error {
	labs := 0
	return r.compareLabs(ctx, func(v variant, program string) ([]cost, error) {
		labs++
		p, err := r.lab(ctx, v.name, testbed.Options{Program: program})
		if err != nil {
			return nil, err
		}
		defer p.Down()
		if labs == 1 {
			if err := p.measureEmptyHosts(ctx); err != nil {
				return nil, err
			}
		}
		rest := func() error { return wait.Sleep(ctx, idleRest) }
		crowd, percent, err := p.protectCrowd(ctx, crowdSize, []string{"h1"}, rest, "--backup", "h2")
		if err == nil && labs == 1 {
			err = r.measureHostLoss(ctx, crowd)
		}
		how := fmt.Sprintf("CPU time of hamgr, libvirtd and QEMU for %d idle guests with protection, minus that "+
			"without; in percent of one core", crowdSize)
		return []cost{{name: "idle_guests_cpu", unit: "%", how: how, value: percent}}, err
	})
}

func (p *guestLab) measureEmptyHosts(ctx context.Context) error {
	if err := wait.Sleep(ctx, idleRest); err != nil {
		return err
	}
	cpu, err := p.cpuDuring(ctx, idleTime, p.Nodes(), "hamgr")
	if err != nil {
		return err
	}
	return p.Add(Figure{
		Name: "idle_node_cpu_percent", Value: slices.Max(slices.Collect(maps.Values(cpu.byHost))), Unit: "%",
		Samples: len(cpu.byHost), Parts: cpu.byHost,
		How: "processor time of hamgr on the busiest of three hosts, all managers, without a guest; in percent of one core",
	})
}

// protectCrowd starts idle guests on h1, and protects them. It returns the CPU time that this adds on the given hosts
// once settle has returned, in percent of one core.
func (p *guestLab) protectCrowd(
	ctx context.Context, guests int, on []string, settle func() error, flags ...string,
) (*testbed.Crowd, float64, error) {
	programs := []string{"hamgr", "qemu-system", "libvirtd"}
	p.say("%d idle guests on one host", guests)
	crowd, err := p.StartCrowd(ctx, "h1", guests)
	if err != nil {
		return nil, 0, err
	}
	without, err := p.cpuDuring(ctx, idleTime, on, programs...)
	if err != nil {
		return nil, 0, err
	}
	if err := crowd.Protect(ctx, "h1", flags...); err != nil {
		return nil, 0, err
	}
	if err := settle(); err != nil {
		return nil, 0, err
	}
	with, err := p.cpuDuring(ctx, idleTime, on, programs...)
	p.say("  %.1f%% of a core with protection, %.1f%% without", with.total, without.total)
	return crowd, with.total - without.total, err
}

func (r *run) measureHostLoss(ctx context.Context, crowd *testbed.Crowd) error {
	o, err := crowd.LoseHost(ctx, "h1", "h2")
	r.say("the host has died: %d guests answer again, after %.0f ms", len(o.Back), o.Back)
	return errors.Join(err, r.Add([]Figure{
		{Name: "guests_on_host", Value: crowdSize, Samples: 1, How: "small guests of one host, all with the same backup"},
		{Name: "guests_back", Value: float64(len(o.Back)), Target: AtLeast(crowdSize), Samples: 1, How: "of these, those that answered a ping again after their host had lost its power"},
		{Name: "back_p99_ms", Value: quantile(o.Back, 0.99), Unit: "ms", Samples: len(o.Back), Parts: map[string]float64{"p50": median(o.Back)},
			How: "from the power-off to a guest's first answer; each was asked every 200 ms"},
		{Name: "virsh_list_ms", Value: quantile(o.Lists, 1), Unit: "ms", Samples: len(o.Lists), Parts: map[string]float64{"p50": median(o.Lists)},
			How: "the slowest virsh list on the backup from the power-off on"},
	}...))
}

// measureDensity measures how the costs of protection grow with the number of guests on a host.
func measureDensity(ctx context.Context, r *run) error {
	var singleCPU, singleSeconds float64
	for _, guests := range []int{1, 4, 16} {
		cpu, seconds, err := r.densityOf(ctx, guests)
		if err != nil {
			return fmt.Errorf("%d guests: %w", guests, err)
		}
		figure := func(name, unit string, value float64, how string) Figure {
			return Figure{Name: fmt.Sprint(guests, ".", name), Unit: unit, Value: value, Samples: 1, How: how}
		}
		n := float64(guests)
		figures := []Figure{
			figure("cpu_per_guest", "%", cpu/n, "hamgr, libvirtd and QEMU on all hosts, minus the same without protection"),
			figure("time_until_protected", "s", seconds, "from the power failure of the guests' host"),
		}
		if guests == 1 {
			singleCPU, singleSeconds = cpu, seconds
		} else {
			const how = "the cost per guest, divided by that of a single guest"
			figures = append(figures,
				figure("cpu_growth", "", cpu/n/singleCPU, how), figure("time_growth", "", seconds/n/singleSeconds, how))
		}
		if err := r.Add(figures...); err != nil {
			return err
		}
	}
	return nil
}

// densityOf returns the CPU time of protection, and the time until all guests are protected again after a failover.
func (r *run) densityOf(ctx context.Context, guests int) (cpu, seconds float64, err error) {
	p, err := r.lab(ctx, fmt.Sprint(guests), testbed.Options{})
	if err != nil {
		return 0, 0, err
	}
	defer p.Down()
	crowd, cpu, err := p.protectCrowd(ctx, guests, p.Nodes(), func() error {
		steady := func() bool { return trialLoadsOn(p.Bed, "h2").passes()+trialLoadsOn(p.Bed, "h3").passes() >= guests }
		if !wait.Within(ctx, trialPassLimit, 10*trialPoll, steady) {
			return fmt.Errorf("the trial loads did not pass within %v", trialPassLimit)
		}
		return nil
	})
	if err != nil {
		return 0, 0, err
	}
	off, err := p.Host("h1").PowerOff()
	if err != nil {
		return 0, 0, err
	}
	err = crowd.Await(ctx, "h2", "all are protected again", func(g apiv1.ProtectionStatus) bool {
		return g.Phase == core.Protected && g.Primary != "h1"
	})
	return cpu, time.Since(off).Seconds(), err
}

// measureHuge measures the first copy of a large guest.
func measureHuge(ctx context.Context, r *run) error {
	p, err := r.lab(ctx, "", testbed.Options{}, testbed.G1(hugeMiB))
	if err != nil {
		return err
	}
	defer p.Down()
	from := time.Now()
	if _, err := p.Protect(ctx, "h1", "g1"); err != nil {
		return err
	}
	return r.Add(Figure{Name: "first_copy_8gib_s", Value: time.Since(from).Seconds(), Unit: "s", Samples: 1,
		How: "hamgr protect of an idle guest of 8 GiB, until its first checkpoint was committed"})
}
