package primary

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/probe"
	"github.com/hamgr/hamgr/internal/wait"
)

// prober asks the guest's service whether it answers, for as long as the guest runs here.
// It belongs to the guest's primary and ends with it. No checkpoint waits for it: it shares
// nothing with the session.
//
// A failed service is reported, and the guest is reset if that was ordered. There is no failover: the replica is a copy of the
// guest, with the fault in it.
type prober struct {
	node  string
	state func() (o core.Protection, runs bool) // as the cluster has it now; the guest runs here
	try   func(context.Context, core.Probe) error
	tell  func(context.Context, core.Command) error

	excused func(o core.Protection) bool // the guest's silence may have another cause than the guest
	reset   func(context.Context) error
	// reachedElsewhere reports whether the service answers another host. It may be nil.
	reachedElsewhere func(context.Context, core.Protection) bool

	silent time.Time  // when the current run of failures that count against the guest began; zero: there is none
	proven int        // the length of that run
	asked  core.Probe // what follows is about it
	failed int        // in a row
	ever   bool       // it has answered this host
}

// Probe asks a service once, from this host.
func Probe(ctx context.Context, q core.Probe) error {
	t, err := probe.Parse(q.URL)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, q.Timeout)
	defer cancel()
	return t.Try(ctx)
}

// ProbeFrom returns a Probe for one guest, which can also ask its agent.
func ProbeFrom(n *node.Node, guest string) func(context.Context, core.Probe) error {
	return func(ctx context.Context, q core.Probe) error {
		if q.Agent {
			ctx, cancel := context.WithTimeout(ctx, q.Timeout)
			defer cancel()
			return n.Libvirt.PingAgent(ctx, guest)
		}
		return probeNetwork(ctx, n, q)
	}
}

// newProber connects a prober to the job's guest.
func (j *Job) newProber() *prober {
	output := outputWatch{quiet: j.node.QuietEpoch}
	return &prober{
		node: j.node.Name, state: j.runsHere, try: j.probe, tell: j.node.Propose, reachedElsewhere: j.reachedElsewhere,
		excused: func(o core.Protection) bool { return output.stalled(o, j.stats.epochs()) || j.excused(o) },
		reset:   func(ctx context.Context) error { return j.node.Libvirt.Reset(ctx, j.domain) },
	}
}

// excused reports whether a guest may be healthy although it does not answer: it is paused, frozen or rebooting, or
// its host has lost the connection to its network.
func (j *Job) excused(o core.Protection) bool {
	unreachable := !o.Probe.Agent && j.network.unreachable() != ""
	rebooting := time.Since(j.fate.known().reset) < o.Probe.Interval+o.Probe.Timeout
	paused := slices.Contains([]string{virt.PausedBySleep, virt.PausedByUser, virt.PausedByDiskError}, virt.PauseReason(j.domain))
	return unreachable || rebooting || o.Frozen || paused
}

// run begins anew with what a probe is by then after each interval.
func (r *prober) run(ctx context.Context) {
	o, _ := r.state()
	for wait.Sleep(ctx, cmp.Or(o.Probe.Interval, time.Second)) == nil {
		var runs bool
		if o, runs = r.state(); !runs {
			r.failed, r.silent = 0, time.Time{}
		} else if o.Probe.URL != "" {
			r.round(ctx, o)
		}
	}
}

// round asks once. What the cluster knows is in the state, so an agent that was restarted,
// and a new primary, say no more than what is new.
func (r *prober) round(ctx context.Context, o core.Protection) {
	if o.Probe != r.asked {
		r.asked, r.failed, r.ever, r.silent = o.Probe, 0, false, time.Time{}
	}
	c := core.Command{Domain: o.Domain, Generation: o.Generation}
	began := time.Now()
	err := r.try(ctx, o.Probe)
	now, _ := r.state()
	switch {
	case ctx.Err() != nil, now.Probe != o.Probe: // the answer is to a question of former times
		return
	case err == nil:
		r.failed, r.ever, r.silent = 0, true, time.Time{}
		if o.ProbeFailed == "" {
			return
		}
		c.Kind, c.Cause = core.ProbePassed, o.Probe.URL+" is responding again"
	default:
		r.restartIfDue(ctx, o, err)
		if r.failed++; r.failed < o.Probe.Failures || o.ProbeFailed != "" {
			return
		}
		c.Kind, c.Cause = core.ProbeFailed, r.cause(err, time.Since(began))
	}
	if err := r.tell(ctx, c); err == nil {
		r.failed = 0
	}
}

// restartIfDue resets a guest after an unbroken run of failures that count against it. Any failure that may have
// another cause ends the run. The cluster counts the reset first, and refuses one beyond the hourly limit.
func (r *prober) restartIfDue(ctx context.Context, o core.Protection, why error) {
	if o.Probe.RestartAfter == 0 {
		return
	}
	if r.excused(o) || errors.Is(why, errInconclusive) {
		r.silent = time.Time{}
		return
	}
	if r.silent.IsZero() {
		r.silent, r.proven = time.Now(), 0
	}
	r.proven++
	done, silence := len(o.RecentResets(time.Now())), time.Since(r.silent)
	if silence < o.Probe.RestartAfter || r.proven < o.Probe.Failures || o.ProbeFailed == "" || done >= o.Probe.Restarts {
		return
	}
	r.silent, r.proven = time.Now(), 0 // whatever happens now, the next reset needs a new run
	if r.reachedElsewhere != nil && r.reachedElsewhere(ctx, o) {
		return
	}
	c := core.Command{Kind: core.Reset, Domain: o.Domain, Generation: o.Generation,
		Cause: fmt.Sprintf("the guest has not responded for %v: %v; reset %d of %d within an hour",
			silence.Round(time.Second), why, done+1, o.Probe.Restarts)}
	if r.tell(ctx, c) != nil { // this host may be the one that is cut off
		return
	}
	if err := r.reset(ctx); err != nil {
		c.Kind, c.Cause = core.Trouble, "the guest could not be reset: "+err.Error()
		_ = r.tell(ctx, c) // the probe's alarm remains anyway
	}
	r.silent = time.Now()
}

func (r *prober) cause(err error, took time.Duration) string {
	text := fmt.Sprintf("its probe has failed %d times, most recently after %v: %v", r.failed, took.Round(time.Millisecond), err)
	switch {
	case !r.ever && !r.asked.Agent:
		return text + fmt.Sprintf("; it has never succeeded from %s, which may have no route to the guest", r.node)
	case errors.Is(err, errInconclusive):
		return text + fmt.Sprintf("; check %s, as the guest is not reset for this", r.node)
	}
	return text + "; a failover would not help, because the replica is an exact copy"
}
