package agent

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file keeps the jobs of the guests that this host runs, and passes on what concerns them.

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

// watchDomains passes libvirt's events to the guests' jobs.
func (a *Agent) watchDomains(ctx context.Context) {
	events := a.node.Libvirt.Events(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-events:
			if job := a.job(e.Domain); job != nil {
				job.Event(e)
			}
		}
	}
}

// Restored starts the job of a guest that has just been restored here. The cluster may have decided something else about
// the guest meanwhile.
func (a *Agent) Restored(p core.Protection, gate *bufferqdisc.Gate, c core.Command) {
	a.mu.Lock()
	defer a.mu.Unlock()
	job := primary.New(a.node, a.told, p, false)
	job.Restored(gate, c)
	job.Start(a.ctx)
	a.guests[p.Domain] = job
	a.publishJobs() // Lease renewal reads the gate, so this must follow job.Restored.
	if now, protected := a.told.Protections[p.Domain]; protected {
		job.Update(a.told, now)
	} else {
		job.End(a.told)
	}
}

// Restoring is called before a restored guest is connected to its network.
func (a *Agent) Restoring(p core.Protection, nics []virt.NIC, ended [][2]netip.AddrPort) {
	a.Restores(p, nics, ended)
}

// Delivered records which packets were replayed to a restored guest.
func (a *Agent) Delivered(name string, s input.RecorderStats) {
	if job := a.job(name); job != nil {
		job.Delivered(s)
	}
}

// Stood records for how long a restored guest was interrupted.
func (a *Agent) Stood(name string, d time.Duration) {
	if job := a.job(name); job != nil {
		job.Stood(d)
	}
}
