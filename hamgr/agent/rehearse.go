package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

const (
	// resumeTimeout is the default time for a resumed guest to pass its probe.
	resumeTimeout = 30 * time.Second
	// bootTimeout is the default time for a booted guest, which may check its file systems first.
	bootTimeout = 5 * time.Minute
	// rehearsalWait is how long a request waits for the end of a rehearsal before it returns the progress.
	rehearsalWait = 5 * time.Second
)

type rehearsalJob = jobs.Job[apiv1.Rehearsal]

// Rehearse starts a rehearsal of this host's replica of a guest, or follows the one with the ID in q. A host runs one
// rehearsal at a time.
func (a *Agent) Rehearse(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.Rehearsal{}, err
	}
	job, err := a.findRehearsal(name, q)
	if err != nil {
		return apiv1.Rehearsal{}, err
	}
	r, finished, err := job.Wait(ctx, rehearsalWait)
	r.ID, r.Done = job.ID, finished && err == nil
	if !finished {
		return r, context.Cause(ctx)
	}
	return r, hosts.Refused(err)
}

// findRehearsal returns the job that a request refers to, and starts one if the request has no ID.
func (a *Agent) findRehearsal(name string, q apiv1.RehearsalRequest) (*rehearsalJob, error) {
	p := a.node.Cluster.State().Protections[name]
	switch job := a.rehearsals.Get(name, q.ID); {
	case job != nil:
		return job, nil
	case q.ID != "":
		return nil, apiv1.Failure(apiv1.CodeConflict, "if it finished, hamgr events shows the result",
			"%s no longer has a record of this rehearsal of %s", a.node.Name, name)
	case p.Phase != core.Protected || p.Backup != a.node.Name:
		return nil, apiv1.Failure(apiv1.CodeConflict, "try again in a moment",
			"%s has no complete replica of %s now", a.node.Name, name)
	}

	r := apiv1.Rehearsal{Domain: name, Node: a.node.Name, Boots: p.Mode == core.ModeRestart, Probe: p.Probe.URL}
	job, err := a.rehearsals.Start(a.ctx, jobs.Spec{Guest: name, Key: a.node.Name}, r,
		func(ctx context.Context, job *rehearsalJob) error {
			return a.rehearse(ctx, job, p, time.Duration(q.TimeoutS)*time.Second)
		})
	if errors.Is(err, jobs.ErrRunning) {
		return nil, apiv1.Failure(apiv1.CodeConflict, "try again when that rehearsal has finished",
			"%s is rehearsing %s", a.node.Name, job.Guest)
	}
	return job, err
}

// rehearse runs a rehearsal and reports the result to the cluster, which raises or clears an alarm. An error means
// that the rehearsal showed nothing about the guest.
func (a *Agent) rehearse(ctx context.Context, job *rehearsalJob, p core.Protection, timeout time.Duration) error {
	r, defaultTimeout := job.State(), resumeTimeout
	if r.Boots {
		defaultTimeout = bootTimeout
	}
	if err := a.replicas.Rehearse(ctx, p, cmp.Or(timeout, defaultTimeout), &r); err != nil {
		return fmt.Errorf("%s was not rehearsed: %w", p.Domain, err)
	}
	job.Update(func(state *apiv1.Rehearsal) { *state = r })

	c := core.Command{
		Kind: core.RehearsalPassed, Domain: p.Domain, Generation: p.Generation, Backup: a.node.Name, Cause: r.String(),
	}
	if r.Failed != "" {
		c.Kind, c.Cause = core.RehearsalFailed, "it failed its rehearsal on "+a.node.Name+": "+r.Failed
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	if err := a.node.Tell(ctx, c); err != nil {
		a.node.Log.Warn("could not report the result of a rehearsal to the cluster", "result", r.String(), "err", err)
	}
	return nil
}
