package agent

import (
	"net/netip"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Restored starts the job of a guest that has just been restored here. The cluster may have decided something else
// about the guest meanwhile.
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
