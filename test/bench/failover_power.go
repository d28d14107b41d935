package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/internal/driver"
)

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

// losePower cuts the power of the guest's host, adds the timings, and starts that host again.
func (g watchedGuest) losePower(ctx context.Context, measured timings) error {
	before, err := g.protectedAgain(ctx, "h1", 0)
	if err != nil {
		return err
	}
	o, err := g.failHost(ctx, before, known)
	if err != nil {
		return err
	}
	g.say("  decision after %.1f ms, response after %.0f ms (leader lost: %v)", o.detect, o.first, o.leader)
	measured.addSteps(o)
	measured.add(firstResponse, o.first)
	measured.add(clientDelay, o.first-o.detect-o.restore)
	if o.leader {
		measured.add(withElection, o.detect)
	}
	return nil
}

// failHost cuts the primary's power after the given time, and starts it again. It sends requests only to the backup host.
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
		if err := wait.Sleep(ctx, quietTime); err != nil {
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

// outageOf relates a trace and a client's responses to the moment at which the host stopped.
func outageOf(trace apiv1.Failover, stopped time.Time, samples []client.Sample) (outage, error) {
	at := map[string]time.Time{}
	for _, m := range trace.Moments {
		at[m.What] = m.Time
	}
	for _, step := range []string{apiv1.Decided, apiv1.Received, apiv1.Running} {
		if !at[step].After(stopped) {
			return outage{}, fmt.Errorf("the trace has no step %q after the power failure: %+v", step, trace)
		}
	}

	return outage{
		detect:   ms(at[apiv1.Decided].Sub(stopped)),
		informed: ms(at[apiv1.Received].Sub(stopped)),
		restore:  ms(at[apiv1.Running].Sub(at[apiv1.Decided])),
		// The guest can respond before its host has recorded that it runs.
		first: ms(firstAfter(samples, at[apiv1.Received]).Sub(stopped)),
	}, nil
}
