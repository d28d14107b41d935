package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/testbed"
)

const (
	bareGuests = 10
	// bareTime is the duration of one measurement.
	bareTime = 15 * time.Second
	// pingRate is the number of requests per second, and so of checkpoints, while their cost is measured.
	pingRate = 20
	// pingRounds divides bareTime into turns with and without those requests.
	pingRounds = 5
)

// daemonUsage is what the daemons of a lab use.
type daemonUsage struct {
	cpuShares           // of hamgr and libvirtd on all hosts
	descriptors float64 // of hamgr on h1
}

// measureDaemons compares what the daemons spend on a checkpoint, and on an idle guest in each mode, with the release.
func measureDaemons(ctx context.Context, r *run) error {
	return r.compareLabs(ctx, func(v variant, program string) ([]cost, error) {
		r.say("%s: a small Linux guest, and then %d guests without an operating system", v.name, bareGuests+1)
		g := testbed.G1(256)
		p, err := r.lab(ctx, v.name, testbed.Options{Program: program, Config: overheadConfig}, g)
		if err != nil {
			return nil, err
		}
		defer p.Down()
		checkpoint, err := p.checkpointCosts(ctx, g)
		if err != nil {
			return nil, err
		}
		crowd, err := p.StartBareCrowd(ctx, "h1", bareGuests+1)
		if err != nil {
			return nil, err
		}
		idle, err := p.idleCosts(ctx, crowd)
		return append(checkpoint, idle...), err
	})
}

// checkpointCosts measures hamgr while a small guest is idle, and while it answers pings. It then removes the guest.
func (p *guestLab) checkpointCosts(ctx context.Context, g image.Guest) ([]cost, error) {
	var quiet, busy checkpointUsage
	err := guestOnHost{p.Bed, "h1", g.Name}.whileProtected(ctx, buffer, func() error {
		if err := errors.Join(trialLoadsOn(p.Bed, "h2").awaitPass(ctx), wait.Sleep(ctx, idleRest)); err != nil {
			return err
		}
		for range pingRounds { // The turns alternate, so that a change of the machine's speed affects both alike.
			if err := quiet.add(ctx, p, g.Name, "without requests"); err != nil {
				return err
			}
			err := whilePinging(ctx, p.Bed, g, func() error { return busy.add(ctx, p, g.Name, "with requests") })
			if err != nil {
				return err
			}
		}
		return nil
	}, "--backup", "h2")
	if err != nil {
		return nil, err
	}
	if busy.checkpoints <= quiet.checkpoints {
		return nil, errors.New("the requests have caused no checkpoints")
	}
	_, err = p.Host("h1").Exec(ctx, "virsh", "destroy", g.Name)
	how := fmt.Sprintf("CPU time of hamgr on three hosts while a guest answers %d pings a second, ", pingRate)
	return []cost{{
		name: "checkpoint_cpu", unit: "ms", how: how + "minus that without pings, for each additional checkpoint",
		value: (busy.ms - quiet.ms) / (busy.checkpoints - quiet.checkpoints),
	}, {
		name: "checkpoint_cpu_with_heartbeats", unit: "ms", how: how + "divided by the number of checkpoints",
		value: busy.ms / busy.checkpoints,
	}}, err
}

// whilePinging calls a function while the client pings a guest.
func whilePinging(ctx context.Context, bed *testbed.Bed, g image.Guest, do func() error) error {
	address, _, _ := strings.Cut(g.IP, "/")
	pid, err := bed.Run(ctx, "client", `ping -q -i "$1" "$2" >/dev/null 2>&1 & echo $!`, fmt.Sprint(1.0/pingRate), address)
	if err != nil {
		return err
	}
	err = do()
	_, stopping := bed.Run(ctx, "client", "kill "+pid)
	return errors.Join(err, stopping)
}

// checkpointUsage adds up hamgr's CPU time and a guest's checkpoints, both per second of each turn.
type checkpointUsage struct{ ms, checkpoints float64 }

// add measures one turn.
func (c *checkpointUsage) add(ctx context.Context, p *guestLab, guest, when string) error {
	before, err := countersOf(ctx, p.Bed, guest)
	if err != nil {
		return err
	}
	u, err := p.daemonUsage(ctx, when, bareTime/pingRounds)
	if err != nil {
		return err
	}
	after, err := countersOf(ctx, p.Bed, guest)
	if err != nil {
		return err
	}
	if after.generation != before.generation {
		return errors.New("the guest lost its replica")
	}
	c.ms += 10 * u.byProgram["hamgr"]
	c.checkpoints += float64(after.stats.Epochs-before.stats.Epochs) / after.at.Sub(before.at).Seconds()
	return nil
}

// idleCosts measures the daemons without a protected guest, with one, and with bareGuests more in each mode. The first
// guest triples the rate of the heartbeats, which further guests leave as it is.
func (p *guestLab) idleCosts(ctx context.Context, all *testbed.Crowd) (costs []cost, err error) {
	none, err := p.daemonUsage(ctx, "no protected guest", bareTime/2)
	if err != nil {
		return nil, err
	}
	first := &testbed.Crowd{Bed: all.Bed, Guests: all.Guests[:1]}
	if err := errors.Join(first.Protect(ctx, "h1", "--backup", "h2", "--mode", "restart"), wait.Sleep(ctx, time.Second)); err != nil {
		return nil, err
	}
	one, err := p.daemonUsage(ctx, "one guest", bareTime)
	if err != nil {
		return nil, err
	}

	for _, mode := range []core.Mode{core.ModeRestart, core.Buffer} {
		if err := protectOthers(ctx, all, mode); err != nil {
			return nil, err
		}
		with, err := p.daemonUsage(ctx, fmt.Sprintf("%d more in %s mode", bareGuests, mode), bareTime)
		if err != nil {
			return nil, err
		}
		const cpu = "CPU time of hamgr and libvirtd on three hosts, in percent of one core, "
		name, further := "idle_"+string(mode), fmt.Sprintf("for each of %d further guests in %s mode", bareGuests, mode)
		costs = append(costs, cost{
			name: name + "_cpu", unit: "%", how: cpu + further, value: (with.total - one.total) / bareGuests,
		}, cost{
			name: name + "_cpu_with_heartbeats", unit: "%", value: (with.total - none.total) / (bareGuests + 1),
			how: cpu + "minus that without protected guests, divided by the number of guests",
		}, cost{
			name: name + "_descriptors", how: "open descriptors of the primary's daemon " + further,
			value: (with.descriptors - one.descriptors) / bareGuests,
		})
	}
	return costs, nil
}

// protectOthers protects all guests but the first in a mode, and waits until the work of their initial syncs is over.
func protectOthers(ctx context.Context, all *testbed.Crowd, mode core.Mode) error {
	var protecting errgroup.Group
	for _, g := range all.Guests[1:] {
		protecting.Go(func() error {
			if mode == core.Buffer {
				if _, err := all.Tell(ctx, "h1", "unprotect", g.Name); err != nil {
					return err
				}
			}
			_, err := all.Bed.Protect(ctx, "h1", g.Name, "--backup", "h2", "--mode", string(mode))
			return err
		})
	}
	if err := protecting.Wait(); err != nil {
		return err
	}
	if mode == core.Buffer { // A trial load that never ends would only add to the cost.
		wait.Within(ctx, time.Minute, time.Second, func() bool { return trialLoadsOn(all.Bed, "h2").passes() >= bareGuests })
	}
	return wait.Sleep(ctx, idleRest)
}

func (p *guestLab) daemonUsage(ctx context.Context, when string, d time.Duration) (u daemonUsage, err error) {
	if u.cpuShares, err = p.cpuDuring(ctx, d, p.Nodes(), "hamgr", "libvirtd"); err != nil {
		return u, err
	}
	count, err := p.Run(ctx, "h1", "ls /proc/$(pgrep -ox hamgr)/fd | wc -l")
	if err == nil {
		_, err = fmt.Sscan(count, &u.descriptors)
	}
	p.say("  %s: hamgr %.1f%%, libvirtd %.1f%% of a core; %.0f descriptors",
		when, u.byProgram["hamgr"], u.byProgram["libvirtd"], u.descriptors)
	return u, err
}
