package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/testbed"
)

// idleDaemons compares what the daemons spend on a checkpoint, and on an idle guest in each mode, with the release.
var idleDaemons = section{name: "idle-daemons", limit: time.Hour, run: measureIdleDaemons}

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
	percent     float64 // of one core, for hamgr and libvirtd on all hosts
	hamgr       float64 // the same without libvirtd
	descriptors float64 // of hamgr on h1
}

func measureIdleDaemons(ctx context.Context, r *run) error {
	return r.compareLabs(ctx, func(v variant, program string) ([]cost, error) {
		r.say("%s: a small Linux guest, and then %d guests without an operating system", v.name, bareGuests+1)
		bed, err := testbed.Up(ctx, testbed.Options{
			Hosts: 3, Out: filepath.Join(r.out, v.name), Program: program, Progress: io.Discard, Config: overheadConfig,
		})
		if err != nil {
			return nil, err
		}
		defer bed.Down()
		if err := bed.WaitCluster(ctx); err != nil {
			return nil, err
		}
		checkpoint, err := r.checkpointCosts(ctx, bed)
		if err != nil {
			return nil, err
		}
		crowd, err := bed.StartBareCrowd(ctx, "h1", bareGuests+1)
		if err != nil {
			return nil, err
		}
		idle, err := r.idleCosts(ctx, crowd)
		return append(checkpoint, idle...), err
	})
}

// checkpointCosts measures hamgr while a small guest is idle, and while it answers pings. It then removes the guest.
func (r *run) checkpointCosts(ctx context.Context, bed *testbed.Bed) ([]cost, error) {
	g := testbed.G1(256)
	if err := bed.Start(ctx, "h1", g); err != nil {
		return nil, err
	}
	var quiet, busy checkpointUsage
	err := guestOnHost{bed, "h1", g.Name}.whileProtected(ctx, buffer, func() error {
		if err := errors.Join(trialLoadsOn(bed, "h2").awaitPass(ctx), wait.Sleep(ctx, idleRest)); err != nil {
			return err
		}
		for range pingRounds { // The turns alternate, so that a change of the machine's speed affects both alike.
			if err := quiet.add(ctx, r, bed, g.Name, "without requests"); err != nil {
				return err
			}
			err := whilePinging(ctx, bed, g, func() error { return busy.add(ctx, r, bed, g.Name, "with requests") })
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
	_, err = bed.Host("h1").Exec(ctx, "virsh", "destroy", g.Name)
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
func (c *checkpointUsage) add(ctx context.Context, r *run, bed *testbed.Bed, guest, when string) error {
	before, err := countersOf(ctx, bed, guest)
	if err != nil {
		return err
	}
	u, err := r.daemonUsage(ctx, bed, when, bareTime/pingRounds)
	if err != nil {
		return err
	}
	after, err := countersOf(ctx, bed, guest)
	if err != nil {
		return err
	}
	if after.generation != before.generation {
		return errors.New("the guest lost its replica")
	}
	c.ms += 10 * u.hamgr
	c.checkpoints += float64(after.stats.Epochs-before.stats.Epochs) / after.at.Sub(before.at).Seconds()
	return nil
}

// idleCosts measures the daemons without a protected guest, with one, and with bareGuests more in each mode. The first
// guest triples the rate of the heartbeats, which further guests leave as it is.
func (r *run) idleCosts(ctx context.Context, all *testbed.Crowd) (costs []cost, err error) {
	none, err := r.daemonUsage(ctx, all.Bed, "no protected guest", bareTime/2)
	if err != nil {
		return nil, err
	}
	first := &testbed.Crowd{Bed: all.Bed, Guests: all.Guests[:1]}
	if err := errors.Join(first.Protect(ctx, "h1", "--backup", "h2", "--mode", "restart"), wait.Sleep(ctx, time.Second)); err != nil {
		return nil, err
	}
	one, err := r.daemonUsage(ctx, all.Bed, "one guest", bareTime)
	if err != nil {
		return nil, err
	}

	for _, mode := range []core.Mode{core.ModeRestart, core.Buffer} {
		if err := protectOthers(ctx, all, mode); err != nil {
			return nil, err
		}
		with, err := r.daemonUsage(ctx, all.Bed, fmt.Sprintf("%d more in %s mode", bareGuests, mode), bareTime)
		if err != nil {
			return nil, err
		}
		const cpu = "CPU time of hamgr and libvirtd on three hosts, in percent of one core, "
		name, further := "idle_"+string(mode), fmt.Sprintf("for each of %d further guests in %s mode", bareGuests, mode)
		costs = append(costs, cost{
			name: name + "_cpu", unit: "%", how: cpu + further, value: (with.percent - one.percent) / bareGuests,
		}, cost{
			name: name + "_cpu_with_heartbeats", unit: "%", value: (with.percent - none.percent) / (bareGuests + 1),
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
		wait.Within(ctx, time.Minute, time.Second, func() bool {
			log, _ := all.DaemonLog("h2")
			return strings.Count(log, "has passed a trial load") >= bareGuests
		})
	}
	return wait.Sleep(ctx, idleRest)
}

func (r *run) daemonUsage(ctx context.Context, bed *testbed.Bed, when string, d time.Duration) (u daemonUsage, err error) {
	used := func() map[string]float64 {
		ms := map[string]float64{}
		for _, program := range []string{"hamgr", "libvirtd"} {
			for _, name := range bed.Nodes() {
				t, e := processorTime(ctx, bed.Host(name), program)
				ms[program], err = ms[program]+t, errors.Join(err, e)
			}
		}
		return ms
	}
	from, before := time.Now(), used()
	err = errors.Join(err, wait.Sleep(ctx, d))
	took := float64(time.Since(from).Milliseconds())
	after := used()
	if err != nil {
		return u, err
	}
	hamgr, libvirtd := 100*(after["hamgr"]-before["hamgr"])/took, 100*(after["libvirtd"]-before["libvirtd"])/took
	u.percent, u.hamgr = hamgr+libvirtd, hamgr

	count, err := bed.Run(ctx, "h1", "ls /proc/$(pgrep -ox hamgr)/fd | wc -l")
	if err == nil {
		_, err = fmt.Sscan(count, &u.descriptors)
	}
	r.say("  %s: hamgr %.1f%%, libvirtd %.1f%% of a core; %.0f descriptors", when, hamgr, libvirtd, u.descriptors)
	return u, err
}
