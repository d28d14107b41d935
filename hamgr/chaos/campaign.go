package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/internal/wait"
)

// Campaign injects faults into hosts and guests, one at a time. It works in rounds: each round has a shuffled list of
// all possible steps, called the deck, and a step is one fault on one host or guest.
type Campaign struct {
	Options
	Cluster Cluster
	Say     func(text string) // receives one line of progress at a time

	faults    []catalogue.Fault
	random    *rand.Rand
	deck      []Step               // the remaining steps of the current round
	workloads map[string]*workload // by guest
}

// pace contains the polling interval, the settling time and the timeout of API calls. Tests shorten them.
var pace = struct{ poll, settle, call time.Duration }{
	poll: 300 * time.Millisecond,
	// The cluster must stay healthy for this long, because a host may take a second to announce its reboot.
	settle: 2 * time.Second,
	call:   3 * time.Second,
}

func (c *Campaign) prepare() (err error) {
	if c.For <= 0 || c.Patience <= 0 {
		return apiv1.Failure(apiv1.CodeBadRequest, "the default for both is 10m",
			"--for %v and --timeout %v: both must be positive", c.For, c.Patience)
	}
	c.random = rand.New(rand.NewPCG(c.Seed, 0))
	c.faults, err = c.selectedFaults()
	return err
}

// DryRun returns the faults that Run would inject, in order, and those that it would skip.
func (c *Campaign) DryRun(ctx context.Context) (Plan, error) {
	if err := c.prepare(); err != nil {
		return Plan{}, err
	}
	v, err := takeSnapshot(ctx, c.Cluster)
	if err != nil {
		return Plan{}, err
	}
	return v.plan(deck(c.faults, c.Options, c.random), c.Options), nil
}

// Run injects faults until the time is up, ctx is done, or the cluster fails to recover. When it returns, all faults
// have been reverted, unless the report says otherwise. If it returns an error, it has injected no fault.
func (c *Campaign) Run(ctx context.Context) (*Report, error) {
	if err := c.prepare(); err != nil {
		return nil, err
	}
	v, err := takeSnapshot(ctx, c.Cluster)
	defer c.claim(ctx, v.Status)()
	if err != nil {
		return nil, err
	}
	if why := v.unhealthy(c.Guests); why != "" {
		return nil, apiv1.Failure(apiv1.CodeRefused, "run hamgr status --wait to wait until the cluster is healthy",
			"it is not safe to inject faults now: %s", why)
	}

	r := &Report{Began: time.Now(), Seed: c.Seed, Failures: []Done{}, Left: []Skipped{}}
	c.workloads = map[string]*workload{}
	defer func() {
		for _, a := range c.workloads { // those that are left after an early return
			a.stop()
		}
	}()

	for _, g := range c.Guests {
		a, err := startWorkload(ctx, c.Probes[g])
		if err != nil {
			return nil, apiv1.Failure(apiv1.CodeRefused,
				"check that the service is running, and that this host can reach its network",
				"%s does not respond at %s: %v", g, c.Probes[g], err)
		}
		c.workloads[g] = a
	}

	baseline := c.measureBaseline(ctx)
	c.Say(fmt.Sprintf("Injecting faults until %s. Each is reported when the cluster has recovered, "+
		"which can take minutes if a guest needs a new replica.",
		time.Now().Add(c.For).Local().Format(time.TimeOnly)))
	c.injectAll(ctx, r)
	r.Ended, r.Interrupted = time.Now(), ctx.Err() != nil
	for _, g := range c.Guests {
		counts := c.workloads[g].stop()
		delete(c.workloads, g)
		r.Guests = append(r.Guests, r.summary(Guest{Domain: g, Probe: c.Probes[g], Usual: baseline[g], Counts: counts}))
	}
	return r, nil
}

// measureBaseline returns each guest's longest time without a response while no fault is active.
func (c *Campaign) measureBaseline(ctx context.Context) map[string]time.Duration {
	for _, a := range c.workloads {
		a.mark(false)
	}
	_ = wait.Sleep(ctx, pace.settle) // An interruption only shortens the measurement.
	baseline := map[string]time.Duration{}
	for g, a := range c.workloads {
		_, baseline[g] = a.mark(false)
	}
	return baseline
}

// injectAll injects one fault after another, and adds the results to the report.
func (c *Campaign) injectAll(ctx context.Context, r *Report) {
	for end := time.Now().Add(c.For); time.Now().Before(end); {
		v, err := c.awaitHealthy(ctx)
		if err != nil {
			r.Problem = err.Error()
		}
		if err != nil || ctx.Err() != nil {
			return
		}

		s, ok := c.next(v, r)
		if !ok && len(r.Failures) > 0 && v.distrustedNetwork(c.Guests) != "" { // The next cut has to wait.
			_ = wait.Sleep(ctx, pace.settle) // An interruption only shortens the measurement.
			continue
		}
		if !ok {
			r.Problem = "no fault can be injected safely"
			return
		}

		d := c.runStep(ctx, v, s)
		r.Failures = append(r.Failures, d)
		c.Say(d.line())
		if d.Problem != "" && ctx.Err() == nil {
			r.Problem = fmt.Sprintf("after %v: %s", d.Step, d.Problem)
			return
		}
	}
}

// next returns the next step that is safe, and starts a new round when the deck is empty. Each skipped step is reported
// once.
func (c *Campaign) next(v view, r *Report) (Step, bool) {
	for shuffled := false; ; {
		if len(c.deck) == 0 {
			if shuffled {
				return Step{}, false
			}
			c.deck, shuffled = deck(c.faults, c.Options, c.random), true
		}
		s := c.deck[0].at(v)
		c.deck = c.deck[1:]
		why := v.refuse(s, c.Options)
		if why == nil {
			return s, true
		}
		reported := func(x Skipped) bool { return x.Fault == s.Fault && x.Host == s.Host && x.Why == why.Why }
		if !slices.ContainsFunc(r.Left, reported) {
			r.Left = append(r.Left, Skipped{s, *why})
		}
	}
}

// awaitHealthy waits until it is safe to inject a fault, or ctx is done. It fails after c.Patience.
func (c *Campaign) awaitHealthy(ctx context.Context) (v view, err error) {
	for end := time.Now().Add(c.Patience); ; {
		v, err = takeSnapshot(ctx, c.Cluster)
		why := ""
		if err == nil {
			why = v.unhealthy(c.Guests)
		}
		switch {
		case ctx.Err() != nil || err == nil && why == "":
			return v, nil
		case time.Now().After(end):
			return v, errors.New(cmp.Or(why, fmt.Sprint(err)))
		}
		_ = wait.Sleep(ctx, pace.poll) // The next round checks ctx.
	}
}
