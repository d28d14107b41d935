package primary

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/probe"
)

// prober asks the guest's service whether it answers, for as long as the guest runs here.
// It belongs to the guest's primary and ends with it. No checkpoint waits for it: it shares
// nothing with the session.
//
// A failed service is told to people, and that is all: the replica is a copy of the guest,
// with the fault in it, so a failover would only bring it back somewhere else.
type prober struct {
	node  string
	state func() (o core.Protection, runs bool) // as the cluster has it now; the guest runs here
	try   func(context.Context, core.Probe) error
	tell  func(context.Context, core.Command) error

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

// run begins anew with what a probe is by then after each interval.
func (r *prober) run(ctx context.Context) {
	o, _ := r.state()
	for node.Sleep(ctx, cmp.Or(o.Probe.Interval, time.Second)) == nil {
		var runs bool
		if o, runs = r.state(); !runs {
			r.failed = 0
		} else if o.Probe.URL != "" {
			r.round(ctx, o)
		}
	}
}

// round asks once. What the cluster knows is in the state, so an agent that was restarted,
// and a new primary, say no more than what is new.
func (r *prober) round(ctx context.Context, o core.Protection) {
	if o.Probe != r.asked {
		r.asked, r.failed, r.ever = o.Probe, 0, false
	}
	c := core.Command{Domain: o.Domain, Generation: o.Generation}
	began := time.Now()
	err := r.try(ctx, o.Probe)
	now, _ := r.state()
	switch {
	case ctx.Err() != nil, now.Probe != o.Probe: // the answer is to a question of former times
		return
	case err == nil:
		r.failed, r.ever = 0, true
		if o.ProbeFailed == "" {
			return
		}
		c.Kind, c.Cause = core.ProbePassed, o.Probe.URL+" answers again"
	default:
		if r.failed++; r.failed < o.Probe.Failures || o.ProbeFailed != "" {
			return
		}
		c.Kind, c.Cause = core.ProbeFailed, r.cause(err, time.Since(began))
	}
	if err := r.tell(ctx, c); err == nil {
		r.failed = 0
	}
}

func (r *prober) cause(err error, took time.Duration) string {
	text := fmt.Sprintf("its service has not answered %d times, the last after %v: %v", r.failed, took.Round(time.Millisecond), err)
	if !r.ever {
		return text + fmt.Sprintf("; nor ever to %s, which may have no way into its network", r.node)
	}
	return text + "; a failover would not help: the replica is a copy"
}
