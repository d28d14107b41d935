package sim

import "github.com/hamgr/hamgr/hamgr/core"

// This file models guests that their users stop and start, or release from the cluster's control.

// shutDown powers the guest off, and reports whether it was running.
func (g *vm) shutDown() bool {
	c := g.owner()
	if c == nil {
		return false
	}
	c.die()
	c.host.shutDown[g.id] = true
	return true
}

// start is hamgr start.
func (g *vm) start() {
	if p := g.agreed(); p != nil && p.Phase == core.Off {
		g.w.operator(g.w.ledger.newest().s.StartCommand(*p, "asked by operator"))
	}
}

// release stops the host's daemon, and lets the guest's output pass, as hamgr release does. The daemon must return
// before the managers react, because the checks allow no second timeline.
func (h *host) release(vm int) bool {
	if h.proc == nil || h.copies[vm] == nil {
		return false
	}
	h.stopHamgr()
	h.copies[vm].clear()
	h.released[vm] = true
	return true
}

// announcesRelease reports whether a host's heartbeats say that it has released a guest.
func (w *World) announcesRelease(node, uuid string) bool {
	h := w.hosts[hostOf(node)]
	return h.proc != nil && h.released[vmOf(uuid)]
}

// reportRelease mirrors agent/timelinereport.go.
func (p *process) reportRelease(vm int) {
	if o := p.raft.state.p[vm]; o != nil && p.released[vm] {
		c := core.Command{Kind: core.Released, Domain: o.Domain, Generation: o.Generation}
		p.ask(c, func(got outcome) { p.released[vm] = p.released[vm] && got != taken })
	}
}
