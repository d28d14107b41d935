package sim

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// settled says that all is well again; not to become so in time is a violation.
func (w *World) settled() bool {
	if w.now < w.look {
		return false
	}
	w.look = w.now + 50*time.Millisecond
	w.undrain()
	if !w.joined() {
		w.well = 0
		return false
	}
	w.noteBackoffs()
	if why := w.miscast(); why != "" {
		if w.well = 0; w.now > w.healed+patience {
			w.harmed(Unserved, "%s after the last fault: %s", ms(w.now-w.healed), why)
		}
		return false
	}
	for i, g := range w.vms {
		w.bootSpare(g)
		why := g.unserved()
		if why == "" {
			why = g.left(g.agreed())
		}
		if why == "" {
			continue
		}
		w.well = 0
		if w.now > w.healed+g.patience() {
			w.harmed(Unserved, "%s, %s after the last fault: %s", domains[i], ms(w.now-w.healed), why)
		}
		return false
	}
	if w.well++; w.well == 1 {
		w.stats.Slowest = w.now - w.healed
	}
	if w.well <= 6 {
		return false
	}
	if w.away > 0 {
		h := w.hosts[w.away-1]
		w.away, w.healed, w.well = 0, w.now, 0
		h.powerOn()
		return false
	}
	for _, g := range w.vms {
		if g.running == 0 && g.doomed != "" {
			if w.stats.Lost++; g.forsaken {
				w.stats.Forsaken++
			}
		}
	}
	return true
}

// noteBackoffs marks each guest that hosts have refused so often that patience may not cover its backoff.
func (w *World) noteBackoffs() {
	for _, g := range w.vms {
		g.backsOff = g.backsOff || w.ledger.newest().s.Protections[domains[g.id]].Refusals >= manyRefusals
	}
}

// patience returns the time in which the guest must be well once the faults have ended. The leader cannot know that a host's
// fault has ended, and asks it again only after the backoff. That may delay a replica, but not a guest that is down.
func (g *vm) patience() time.Duration {
	if g.backsOff && g.running > 0 {
		return patience + longestBackoff
	}
	return patience
}

// left is I7: nothing half-done stays behind.
func (g *vm) left(p *core.Protection) string {
	for _, h := range g.w.hosts {
		if h.proc == nil {
			continue
		}
		b := h.proc.agent.backups[g.id]
		if b != nil && (p == nil || p.Backup != h.name || p.Generation != b.gen) {
			return fmt.Sprintf("%s keeps a replica, of generation %d, that nobody needs", h.name, b.gen)
		}
	}
	return ""
}

// unserved says what is wrong with a guest; "": all is well.
func (g *vm) unserved() string {
	p := g.agreed()
	if p != nil && g.w.schedule.Rack.planned() { // The remarks that agents ignore matter here.
		p = new(g.w.ledger.newest().s.Protections[p.Domain])
	}
	switch {
	case p == nil && (g.gone || g.doomed != ""):
		return ""
	case p == nil && g.running != 1:
		return fmt.Sprintf("not protected any more, and %d copies run", g.running)
	case p == nil:
		return g.mute()
	case p.Phase == core.Lost && g.w.rackMustRecover(*p):
		return "it has not started after the power cut"
	case g.doomed != "" && p.Phase == core.Lost && g.running == 0 && !p.Restarts() && !g.startsWithHost(*p):
		return ""
	// Its output may still reach clients from that host.
	case p.Phase == core.Lost && !p.OutputFenced && !g.w.hosts[hostOf(p.Primary)].up:
		return ""
	case p.Phase != core.Protected:
		return fmt.Sprintf("it is %s (generation %d, %s -> %s)", p.Phase, p.Generation, p.Primary, orNobody(p.Backup))
	case p.Seed.Host != "" || g.w.drains(*p):
		return fmt.Sprintf("its drain or move has not ended (%s -> %s, seed %+v)", p.Primary, p.Backup, p.Seed)
	case g.awaitsReturn():
		return "it has not returned to " + g.home()
	case g.running != 1:
		return fmt.Sprintf("%d copies run", g.running)
	case p.WantedMode != "":
		return fmt.Sprintf("it was to be in mode %s", p.WantedMode)
	case g.heard < g.w.healed:
		return "nothing was heard of it since"
	}
	return ""
}

// startsWithHost says that the cluster is about to hear that the guest's host has booted, and that it starts the guest then.
func (g *vm) startsWithHost(p core.Protection) bool {
	p.Booted = g.w.hosts[hostOf(p.Primary)].endedWithHost(g.id)
	return p.Restarts()
}

func (g *vm) mute() string {
	for _, h := range g.w.hosts {
		if c := h.copies[g.id]; c != nil && (c.tap.cut || c.tap.hold || c.tap.gate) {
			return "it was unprotected, and has no network"
		}
	}
	return ""
}
