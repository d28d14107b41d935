package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/hosts"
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
var pace = struct{ look, settle, call time.Duration }{
	look: 300 * time.Millisecond,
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
	v, err := look(ctx, c.Cluster)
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
	v, err := look(ctx, c.Cluster)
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

// claimInterval is how often a campaign renews its claim on the hosts.
const claimInterval = 8 * time.Second

// claim keeps other campaigns off the hosts until release is called. Errors are ignored, because a host may be down,
// and a claim that is not renewed expires.
func (c *Campaign) claim(ctx context.Context, s apiv1.Status) (release func()) {
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var keeping sync.WaitGroup
	keeping.Go(func() {
		for wait.Sleep(detached, claimInterval) == nil {
			ctx, cancel := context.WithTimeout(detached, pace.call)
			hosts.Ask(nodeNames(s), func(node string) (apiv1.Chaos, error) { return c.Cluster.Host(ctx, node) })
			cancel()
		}
	})
	return func() {
		cancel()
		keeping.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pace.call)
		defer cancel()
		hosts.Ask(nodeNames(s), func(node string) (any, error) { return nil, c.Cluster.Release(ctx, node) })
	}
}

// measureBaseline returns each guest's longest time without a response while no fault is active.
func (c *Campaign) measureBaseline(ctx context.Context) map[string]time.Duration {
	for _, a := range c.workloads {
		a.mark(false)
	}
	_ = wait.Sleep(ctx, pace.settle)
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
			_ = wait.Sleep(ctx, pace.settle)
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
		v, err = look(ctx, c.Cluster)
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
		_ = wait.Sleep(ctx, pace.look)
	}
}

// runStep injects one fault, and waits until the cluster has recovered. If ctx is done, it waits only until the fault
// has been reverted.
func (c *Campaign) runStep(ctx context.Context, v view, s Step) Done {
	d := Done{Step: s, Began: time.Now(), Felt: []Felt{}}
	for _, a := range c.workloads {
		a.mark(true)
	}
	before := map[string]uint64{}
	for _, g := range c.Guests {
		p, _ := v.Guest(g)
		before[g] = p.Generation
	}

	detached := context.WithoutCancel(ctx)
	if err := c.inject(detached, s); err != nil {
		d.Missed = err.Error()
	} else {
		c.awaitRecovery(ctx, v, &d)
	}

	d.Took = time.Since(d.Began)
	for _, g := range c.Guests {
		seen, outage := c.workloads[g].mark(false)
		f := Felt{Guest: g, Outage: outage, Counts: seen}
		if list, err := c.Cluster.Failovers(detached, g); err == nil {
			f.Failovers = slices.DeleteFunc(list, func(x apiv1.Failover) bool { return x.Generation <= before[g] })
		}
		d.Felt = append(d.Felt, f)
	}

	return d
}

func (c *Campaign) inject(ctx context.Context, s Step) (err error) {
	switch {
	case s.fault.Order != "":
		err = c.Cluster.Move(ctx, s.Guest, s.fault.Order == catalogue.MoveNow)
	case s.byCommand(c.Options):
		return c.switchPower(ctx, s.Host)
	default:
		order := apiv1.ChaosOrder{Fault: s.Fault, LastsMS: s.Lasts.Milliseconds(), Named: c.Guests}
		if s.fault.Guest {
			order.Guest = s.Guest
		}
		err = c.Cluster.Begin(ctx, s.Host, order)
	}
	if e, ok := errors.AsType[*apiv1.Error](err); ok && e.Code == apiv1.CodeUnknown {
		return nil // the fault took the host down before it could respond
	}
	return err
}

// switchPower runs the user's power command in its own process group, because Ctrl-C could otherwise leave the host
// powered off.
func (c *Campaign) switchPower(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, c.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", strings.ReplaceAll(c.Power, "{}", catalogue.Quote(host)))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run the power command: %w: %s", err, out)
	}
	return nil
}

// awaitRecovery waits until the fault has ended and the cluster has stayed healthy for pace.settle.
func (c *Campaign) awaitRecovery(ctx context.Context, before view, d *Done) {
	detached := context.WithoutCancel(ctx)
	var healthySince time.Time
	for end := d.Began.Add(c.Patience); ; _ = wait.Sleep(detached, pace.look) {
		ended, why := c.faultEnded(detached, before, d)
		if ended && (ctx.Err() != nil || d.Problem != "") {
			d.Interrupted = d.Problem == ""
			return
		}
		if ended {
			why = c.unhealthyNow(detached)
			healthySince = cmp.Or(healthySince, time.Now())
		}
		if why != "" {
			healthySince = time.Time{}
		}
		switch {
		case !healthySince.IsZero() && time.Since(healthySince) >= pace.settle:
			return
		case time.Now().After(end):
			d.Problem = why
			return
		}
	}
}

func (c *Campaign) unhealthyNow(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, pace.call)
	defer cancel()
	s, err := c.Cluster.Status(ctx)
	if err != nil {
		return err.Error()
	}
	return unhealthy(s, c.Guests)
}

// faultEnded reports whether the fault has ended, and otherwise why not. It records in d what the host has reported.
func (c *Campaign) faultEnded(ctx context.Context, before view, d *Done) (bool, string) {
	ctx, cancel := context.WithTimeout(ctx, pace.call)
	defer cancel()
	if d.fault.Then == catalogue.Reboots {
		s, err := c.Cluster.Status(ctx)
		if err != nil {
			return false, err.Error()
		}
		if runID(s, d.Host) == runID(before.Status, d.Host) {
			return false, d.Host + " has not booted"
		}
	}
	if d.fault.Order != "" || d.byCommand(c.Options) {
		return true, ""
	}
	h, err := c.Cluster.Host(ctx, d.Host)
	switch {
	case err != nil:
		return false, err.Error()
	case h.Fault != "":
		return false, fmt.Sprintf("%s is still active on %s", h.Fault, d.Host)
	case h.Stuck != "":
		d.Problem = fmt.Sprintf("the fault was not reverted on %s: %s", d.Host, h.Stuck)
	}
	d.Missed = h.Failed
	return true, ""
}

// runID returns the ID that a host's hamgr generates each time it starts.
func runID(s apiv1.Status, node string) string {
	for _, n := range s.Nodes {
		if n.Name == node {
			return n.RunID
		}
	}
	return ""
}
