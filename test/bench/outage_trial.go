package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/testbed"
)

const (
	outageTool = "test/bench/outagetool"
	// quietTime is how long the benchmark does nothing around an outage. It shares its cores with the hosts.
	quietTime = 1500 * time.Millisecond
)

// watchedGuest is the only guest of a lab, with the arguments of outagetool that make a client for it.
type watchedGuest struct {
	*guestLab
	name   string
	client []string
}

func (p *guestLab) minimal() watchedGuest {
	addr, _, _ := strings.Cut(testbed.G1(0).IP, "/")
	return watchedGuest{p, "g1", []string{"ledger", addr}}
}

// withTool runs outagetool on a host for as long as do takes, and returns its output.
func (p *guestLab) withTool(ctx context.Context, host string, args []string, do func() error) ([]byte, error) {
	var out, messages bytes.Buffer
	cmd := p.Host(host).Command(ctx, append([]string{"/opt/hamgr/bin/outagetool"}, args...)...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &messages, time.Second
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start outagetool on %s: %w", host, err)
	}

	failure := do()
	input.Close()
	if err := cmd.Wait(); err != nil {
		return nil, errors.Join(failure, fmt.Errorf("%w: %s", err, &messages))
	}
	return out.Bytes(), failure
}

// responses returns what a client receives from some time before a disruption until quietTime after it.
func (g watchedGuest) responses(
	ctx context.Context, before time.Duration, disrupt func() error,
) (samples []client.Sample, err error) {
	out, err := g.withTool(ctx, "client", g.client, func() error {
		if err := wait(ctx, before); err != nil {
			return err
		}
		if err := disrupt(); err != nil {
			return err
		}
		return wait(ctx, quietTime)
	})
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(out, &samples)
	return samples, err
}

// gapDuring returns the longest time without a response that a command on a host causes, in milliseconds.
func (g watchedGuest) gapDuring(ctx context.Context, host string, command ...string) (float64, error) {
	var began, ended time.Time
	samples, err := g.responses(ctx, quietTime, func() error {
		began = time.Now()
		_, err := g.Host(host).Exec(ctx, command...)
		ended = time.Now()
		return err
	})
	if err != nil {
		return 0, err
	}
	if firstAfter(samples, ended).IsZero() {
		return 0, errors.New("the guest has not responded again")
	}
	return ms(testbed.LongestGap(samples, began, time.Now())), nil
}

// migrate has libvirt live-migrate the unprotected guest, and returns the longest gap.
func (g watchedGuest) migrate(ctx context.Context, from, to string) (gap float64, err error) {
	const socket = "/opt/hamgr/guest/libvirt.sock" // All hosts share this directory.
	_, err = g.withTool(ctx, to, []string{"relay", socket}, func() error {
		gap, err = g.gapDuring(ctx, from, "virsh", "-q", "migrate", "--live", "--unsafe", "--persistent",
			"--undefinesource", g.name, "qemu+unix:///system?socket="+socket, "tcp://"+g.Host(to).IP)
		return err
	})
	return gap, err
}

// move moves the guest to its backup host, and returns the longest gap.
func (g watchedGuest) move(ctx context.Context) (float64, error) {
	before, err := g.protectedAgain(ctx, "h1", 0)
	if err != nil {
		return 0, err
	}
	return g.gapDuring(ctx, before.Primary, "hamgr", "move", g.name, "--yes")
}

// awaitLeaderElsewhere waits until the guest is protected, and its failover would need no election.
func (p *guestLab) awaitLeaderElsewhere(ctx context.Context) (apiv1.ProtectionStatus, error) {
	return p.AwaitProtected(ctx, "h1", 10*time.Minute, driver.LeaderElsewhere())
}

// outage is what one power failure cost, in milliseconds.
type outage struct {
	detect, informed, first float64 // until the decision, its arrival at the backup host, and the first response
	restore                 float64 // from the decision until the guest runs
	leader                  bool    // the failed host was the leader
}

// losePower cuts the power of the guest's host after the given time, and starts that host again afterwards.
func (g watchedGuest) losePower(ctx context.Context, after time.Duration) (outage, error) {
	before, err := g.protectedAgain(ctx, "h1", 0)
	if err != nil {
		return outage{}, err
	}
	return g.failHost(ctx, before, after)
}

// failHost is losePower for a known placement. It sends requests only to the backup host.
func (g watchedGuest) failHost(ctx context.Context, p apiv1.ProtectionStatus, after time.Duration) (outage, error) {
	var status apiv1.Status
	samples, err := g.responses(ctx, after, func() (err error) {
		if status, err = g.Status(ctx, p.Backup); err != nil {
			return err
		}
		// The host's memory is freed later, because real hosts do not share that work with the backup host.
		if _, err := g.Host(p.Primary).LosePower(); err != nil {
			return err
		}
		if err := wait(ctx, quietTime); err != nil {
			return err
		}
		_, err = g.protectedAgain(ctx, p.Backup, p.Generation)
		return err
	})
	if err != nil {
		return outage{}, err
	}

	o, err := g.stepsOf(ctx, p, samples)
	if err != nil {
		return o, err
	}
	if o.first <= 0 {
		return o, errors.New("the guest has not responded again")
	}
	o.leader = status.Leader == p.Primary

	if _, err := g.Host(p.Primary).PowerOff(); err != nil {
		return o, err
	}
	return o, g.startAgain(ctx, p.Primary)
}

// stepsOf reads the steps of the failover that has ended a placement. They count from when its primary was stopped.
func (p *guestLab) stepsOf(ctx context.Context, was apiv1.ProtectionStatus, samples []client.Sample) (outage, error) {
	text, err := p.Hamgr(ctx, was.Backup, "trace", was.Domain, "-o", "json")
	if err != nil {
		return outage{}, err
	}
	var trace apiv1.Failover
	if err := json.Unmarshal([]byte(text), &trace); err != nil {
		return outage{}, fmt.Errorf("read the trace of %s: %w", was.Domain, err)
	}
	return outageOf(trace, p.Host(was.Primary).StoppedAt(), samples)
}
