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
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/internal/wait"
)

// Campaign lets hosts and guests fail.
type Campaign struct {
	Options
	Cluster Cluster
	Say     func(text string) // what happens, a line each

	faults []catalogue.Fault
	random *rand.Rand
	deck   []Step
	asking map[string]*asker
}

// pace is how a campaign looks at the cluster. A test has another.
var pace = struct{ look, settle, call time.Duration }{
	look:   300 * time.Millisecond,
	settle: 2 * time.Second, // for which all must be well: a host that was told to reboot says so within a second
	call:   3 * time.Second,
}

func (c *Campaign) prepare() (err error) {
	if c.For <= 0 || c.Patience <= 0 {
		return apiv1.Failure(apiv1.CodeBadRequest, "the default for both is 10m", "--for %v and --timeout %v: both must be positive", c.For, c.Patience)
	}
	c.random = rand.New(rand.NewPCG(c.Seed, 0))
	c.faults, err = c.known()
	return err
}

// DryRun says what would be done, in which order, and what would be left out.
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

// Run does failures until the time is over, ctx ends, or something does not get well again; the report says which. When it returns, what
// was cut is connected again, unless the report says otherwise. An error says that nothing was done.
func (c *Campaign) Run(ctx context.Context) (*Report, error) {
	if err := c.prepare(); err != nil {
		return nil, err
	}
	v, err := look(ctx, c.Cluster)
	defer c.claim(ctx, v.Status)()
	if err != nil {
		return nil, err
	}
	if why := v.unwell(c.Guests); why != "" {
		return nil, apiv1.Failure(apiv1.CodeRefused, "run hamgr status --wait to wait until the cluster is healthy", "it is not safe to inject faults now: %s", why)
	}
	r := &Report{Began: time.Now(), Seed: c.Seed, Failures: []Done{}, Left: []Skipped{}}
	c.asking = map[string]*asker{}
	defer func() {
		for _, a := range c.asking { // if one of them does not answer, the others end as well
			a.stop()
		}
	}()
	for _, g := range c.Guests {
		a, err := ask(ctx, c.Probes[g])
		if err != nil {
			return nil, apiv1.Failure(apiv1.CodeRefused, "check that the service is running, and that this host can reach its network", "%s does not respond at %s: %v", g, c.Probes[g], err)
		}
		c.asking[g] = a
	}
	usual := c.calm(ctx)
	c.Say(fmt.Sprintf("Injecting faults until %s. Each is reported when the cluster has recovered, which can take minutes if a guest needs a new replica.",
		time.Now().Add(c.For).Local().Format(time.TimeOnly)))
	c.failures(ctx, r)
	r.Ended, r.Interrupted = time.Now(), ctx.Err() != nil
	for _, g := range c.Guests {
		counts := c.asking[g].stop()
		delete(c.asking, g)
		r.Guests = append(r.Guests, r.summary(Guest{Domain: g, Probe: c.Probes[g], Usual: usual[g], Counts: counts}))
	}
	return r, nil
}

// claimEvery is how often hosts are told that this campaign goes on.
const claimEvery = 8 * time.Second

// claim keeps the hosts for this campaign until it ends.
func (c *Campaign) claim(ctx context.Context, s apiv1.Status) (release func()) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	each := func(ctx context.Context, do func(ctx context.Context, node string)) {
		ctx, cancel := context.WithTimeout(ctx, pace.call)
		defer cancel()
		var all sync.WaitGroup
		for _, n := range s.Nodes {
			all.Go(func() { do(ctx, n.Name) })
		}
		all.Wait()
	}
	var keeping sync.WaitGroup
	keeping.Go(func() {
		for wait.For(lasting, claimEvery) == nil {
			each(lasting, func(ctx context.Context, node string) { _, _ = c.Cluster.Host(ctx, node) }) // a host may be away
		}
	})
	return func() {
		cancel()
		keeping.Wait()
		each(context.WithoutCancel(ctx), func(ctx context.Context, node string) { _ = c.Cluster.Release(ctx, node) }) // or the claim ends by itself
	}
}

// calm measures for how long nobody has an answer while nothing fails.
func (c *Campaign) calm(ctx context.Context) map[string]time.Duration {
	for _, a := range c.asking {
		a.mark(false)
	}
	_ = wait.For(ctx, pace.settle)
	usual := map[string]time.Duration{}
	for g, a := range c.asking {
		_, usual[g] = a.mark(false)
	}
	return usual
}

// failures does them one after another.
func (c *Campaign) failures(ctx context.Context, r *Report) {
	for end := time.Now().Add(c.For); time.Now().Before(end); {
		v, err := c.allWell(ctx)
		if err != nil {
			r.Problem = err.Error()
		}
		if err != nil || ctx.Err() != nil {
			return
		}
		s, ok := c.next(v, r)
		if !ok {
			r.Problem = "no fault can be injected safely"
			return
		}
		d := c.do(ctx, v, s)
		r.Failures = append(r.Failures, d)
		c.Say(d.line())
		if d.Problem != "" && ctx.Err() == nil {
			r.Problem = fmt.Sprintf("after %v: %s", d.Step, d.Problem)
			return
		}
	}
}

// next takes the first step from the deck that may be done. What may not is noted once.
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
		if !slices.ContainsFunc(r.Left, func(x Skipped) bool { return x.Fault == s.Fault && x.Host == s.Host && x.Why == why.Why }) {
			r.Left = append(r.Left, Skipped{s, *why})
		}
	}
}

// allWell waits until it is.
func (c *Campaign) allWell(ctx context.Context) (v view, err error) {
	for end := time.Now().Add(c.Patience); ; {
		v, err = look(ctx, c.Cluster)
		why := ""
		if err == nil {
			why = v.unwell(c.Guests)
		}
		switch {
		case ctx.Err() != nil || err == nil && why == "":
			return v, nil
		case time.Now().After(end):
			return v, errors.New(cmp.Or(why, fmt.Sprint(err)))
		}
		_ = wait.For(ctx, pace.look)
	}
}

// do does one failure, and waits until all is well again. Interrupted, it waits until the failure is undone.
func (c *Campaign) do(ctx context.Context, v view, s Step) Done {
	d := Done{Step: s, Began: time.Now(), Felt: []Felt{}}
	for _, a := range c.asking {
		a.mark(true)
	}
	before := map[string]uint64{}
	for _, g := range c.Guests {
		p, _ := v.Guest(g)
		before[g] = p.Generation
	}
	lasting := context.WithoutCancel(ctx)
	if err := c.begin(lasting, s); err != nil {
		d.Missed = err.Error()
	} else {
		c.await(ctx, v, &d)
	}
	d.Took = time.Since(d.Began)
	for _, g := range c.Guests {
		seen, outage := c.asking[g].mark(false)
		f := Felt{Guest: g, Outage: outage, Counts: seen}
		if list, err := c.Cluster.Failovers(lasting, g); err == nil {
			f.Failovers = slices.DeleteFunc(list, func(x apiv1.Failover) bool { return x.Generation <= before[g] })
		}
		d.Felt = append(d.Felt, f)
	}
	return d
}

func (c *Campaign) begin(ctx context.Context, s Step) (err error) {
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
	if e := (*apiv1.Error)(nil); errors.As(err, &e) && e.Code == apiv1.CodeUnknown {
		return nil // it was taken, and the host was gone before its answer
	}
	return err
}

// switchPower runs the user's command. Ctrl-C does not reach it: it would leave the host without power.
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

// await waits for the end of a failure, and then until all is well.
func (c *Campaign) await(ctx context.Context, before view, d *Done) {
	lasting := context.WithoutCancel(ctx)
	var well time.Time // since when
	for end := d.Began.Add(c.Patience); ; _ = wait.For(lasting, pace.look) {
		over, why := c.over(lasting, before, d)
		if over && (ctx.Err() != nil || d.Problem != "") {
			d.Interrupted = d.Problem == ""
			return
		}
		if over {
			if why = c.unwellNow(lasting); why == "" && well.IsZero() {
				well = time.Now()
			}
		}
		if why != "" {
			well = time.Time{}
		}
		switch {
		case !well.IsZero() && time.Since(well) >= pace.settle:
			return
		case time.Now().After(end):
			d.Problem = why
			return
		}
	}
}

func (c *Campaign) unwellNow(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, pace.call)
	defer cancel()
	s, err := c.Cluster.Status(ctx)
	if err != nil {
		return err.Error()
	}
	return unwell(s, c.Guests)
}

// over says that a failure has ended, or why not.
func (c *Campaign) over(ctx context.Context, before view, d *Done) (bool, string) {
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

// runID is made at each start of a host's hamgr.
func runID(s apiv1.Status, node string) string {
	for _, n := range s.Nodes {
		if n.Name == node {
			return n.RunID
		}
	}
	return ""
}
