package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

const (
	// A guest that continues answers at once. One that boots may check its file systems first.
	continuesWithin, bootsWithin = 30 * time.Second, 5 * time.Minute
	// rehearsalAnswer is how long a question waits for the end of a rehearsal.
	rehearsalAnswer = 5 * time.Second
)

// rehearsal goes on when nobody asks how far it is. The last one of a host is kept.
type rehearsal struct {
	begun  apiv1.Rehearsal
	done   chan struct{}
	result apiv1.Rehearsal // valid once done is closed, as is err
	err    error
}

// Rehearse begins a rehearsal of this host's replica of a guest, or says how far it is.
func (a *Agent) Rehearse(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.Rehearsal{}, err
	}
	r, err := a.rehearsalOf(name, q)
	if err != nil {
		return apiv1.Rehearsal{}, err
	}
	select {
	case <-r.done:
		return r.result, hosts.Refused(r.err)
	case <-time.After(rehearsalAnswer):
		return r.begun, nil
	case <-ctx.Done():
		return r.begun, context.Cause(ctx)
	}
}

func (a *Agent) rehearsalOf(name string, q apiv1.RehearsalRequest) (*rehearsal, error) {
	p := a.node.Cluster.State().Protections[name]
	a.mu.Lock()
	defer a.mu.Unlock()
	switch last := a.rehearsal; {
	case q.ID != "" && last != nil && last.begun.ID == q.ID:
		return last, nil
	case q.ID != "":
		return nil, apiv1.Failure(apiv1.CodeConflict, "if it finished, hamgr events shows the result", "%s no longer has a record of this rehearsal of %s", a.node.Name, name)
	case last != nil && !last.over():
		return nil, apiv1.Failure(apiv1.CodeConflict, "try again when that rehearsal has finished", "%s is rehearsing %s", a.node.Name, last.begun.Domain)
	case p.Phase != core.Protected || p.Backup != a.node.Name:
		return nil, apiv1.Failure(apiv1.CodeConflict, "try again in a moment", "%s has no complete replica of %s now", a.node.Name, name)
	}
	r := &rehearsal{done: make(chan struct{}), begun: apiv1.Rehearsal{ID: rand.Text(), Domain: name, Node: a.node.Name, Boots: p.Mode == core.ModeRestart, Probe: p.Probe.URL}}
	a.rehearsal = r
	a.work.Go(func() { a.rehearse(r, p, time.Duration(q.TimeoutS)*time.Second) })
	return r, nil
}

func (r *rehearsal) over() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// rehearse tells the cluster the result, which begins or ends an alarm.
func (a *Agent) rehearse(r *rehearsal, p core.Protection, patience time.Duration) {
	defer close(r.done)
	r.result = r.begun
	patience = cmp.Or(patience, map[bool]time.Duration{true: bootsWithin, false: continuesWithin}[r.begun.Boots])
	if err := a.backups.Rehearse(a.ctx, p, patience, &r.result); err != nil {
		r.err = fmt.Errorf("%s was not rehearsed: %w", p.Domain, err)
		return
	}
	r.result.Done = true
	c := core.Command{Kind: core.RehearsalPassed, Domain: p.Domain, Generation: p.Generation, Backup: a.node.Name, Cause: r.result.String()}
	if r.result.Failed != "" {
		c.Kind, c.Cause = core.RehearsalFailed, "it failed its rehearsal on "+a.node.Name+": "+r.result.Failed
	}
	ctx, cancel := context.WithTimeout(a.ctx, settleTimeout)
	defer cancel()
	if err := a.node.Tell(ctx, c); err != nil {
		a.node.Log.Warn("could not report the result of a rehearsal to the cluster", "result", r.result.String(), "err", err)
	}
}
