package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/guest/image"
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

// minimal starts a lab with a small guest. An empty program is the current source.
func (r *run) minimal(ctx context.Context, dir, program string, disks ...image.Disk) (watchedGuest, error) {
	p, err := r.lab(ctx, dir, testbed.Options{Program: program, Programs: []string{outageTool}}, smallGuest(disks...))
	return watchedGuest{p, "g1", []string{"ledger", guestAddress()}}, err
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
		if err := wait.Sleep(ctx, before); err != nil {
			return err
		}
		if err := disrupt(); err != nil {
			return err
		}
		return wait.Sleep(ctx, quietTime)
	})
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(out, &samples)
	return samples, err
}

// gapDuring returns the longest time without a response that a disruption causes, in milliseconds, and all responses.
func (g watchedGuest) gapDuring(ctx context.Context, disrupt func() error) (float64, []client.Sample, error) {
	var began, ended time.Time
	samples, err := g.responses(ctx, quietTime, func() error {
		began = time.Now()
		defer func() { ended = time.Now() }()
		return disrupt()
	})
	if err == nil && firstAfter(samples, ended).IsZero() {
		err = errors.New("the guest has not responded again")
	}
	return ms(testbed.LongestGap(samples, began, time.Now())), samples, err
}

// gapOf is gapDuring for a command on a host.
func (g watchedGuest) gapOf(ctx context.Context, host string, command ...string) (float64, []client.Sample, error) {
	return g.gapDuring(ctx, func() error {
		_, err := g.Host(host).Exec(ctx, command...)
		return err
	})
}

// firstAfter returns the time of the first response after at, or zero if there was none.
func firstAfter(samples []client.Sample, at time.Time) (first time.Time) {
	for _, x := range samples {
		if got := x.Sent.Add(x.Latency); got.After(at) && (first.IsZero() || got.Before(first)) {
			first = got
		}
	}
	return first
}
