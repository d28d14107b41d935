package agent

import (
	"maps"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file keeps the jobs of the guests that this host runs.

// jobs returns the jobs of all guests without taking a lock. The caller must not modify the result.
func (a *Agent) jobs() []*primary.Job { return *a.published.Load() }

// publishJobs must follow each change of a.guests. The caller holds a.mu.
func (a *Agent) publishJobs() { a.published.Store(new(slices.Collect(maps.Values(a.guests)))) }

// newJob adds the job of a guest without starting it. The caller holds a.mu.
func (a *Agent) newJob(known core.State, p core.Protection, adopt bool) *primary.Job {
	job := primary.New(a.node, known, p, adopt)
	a.guests[p.Domain] = job
	a.publishJobs()
	return job
}

func (a *Agent) job(name string) *primary.Job {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.guests[name]
}

// hasJob reports whether a job still looks after the guest.
func (a *Agent) hasJob(name string) bool {
	job := a.job(name)
	return job != nil && !job.Over()
}
