package sim

import (
	"time"

	reroute "github.com/hamgr/hamgr/internal/detour"
)

// This file models the detour over the second network, which is the guests' network here. The rule is real. Probes are
// answered at once, and the kernel keeps the routes of a daemon that has died.

const (
	detourRound = 80 * time.Millisecond // twice hamgr's
	// detourLatency makes the second network slower than a heartbeat interval at times, so that packets overtake each
	// other.
	detourLatency = 120 * time.Millisecond
)

// managementFaults cut only the management network.
var managementFaults = []FaultKind{CutOff, Deaf, Mute, CutPair, DeafTo}

// connects reports whether the network that one host uses for another carries its packets.
func (w *World) connects(from, to int) bool {
	if w.hosts[from].detoured[to] {
		return w.secondConnects(from, to)
	}
	return w.net.cut[from][to] == 0
}

func (w *World) secondConnects(a, b int) bool { return w.hosts[a].dark+w.hosts[b].dark == 0 }

// startDetours removes the routes of an earlier process, and starts the probes.
func (p *process) startDetours() {
	p.detoured = [maxHosts]bool{}
	if p.w.schedule.Detour && p.w.mutant != NoDetour {
		p.timer(p.w.between(0, detourRound), p.probePeers)
	}
}

func (p *process) probePeers() {
	w := p.w
	p.timer(detourRound, p.probePeers)
	for _, h := range w.hosts {
		var round reroute.Round
		if h != p.host && h.proc != nil && h.still == 0 {
			round.First = w.net.cut[p.id][h.id]+w.net.cut[h.id][p.id] == 0 && !w.lostOnLink(p.id, h.id)
			round.Second, round.PeerWants = w.secondConnects(p.id, h.id), h.proc.detours[p.id].Wants()
		}
		rule := &p.detours[h.id]
		rule.Observe(round, p.clock())
		if rule.Active() != p.detoured[h.id] {
			p.note("uses the second network for %s: %v", h.name, rule.Active())
		}
		p.detoured[h.id] = rule.Active()
	}
}

// sendBeat sends a heartbeat on the first path. During a detour, it takes both networks.
func (p *process) sendBeat(to *host, b *beat) {
	w, e := p.w, event{kind: beatGot, to: uint8(to.id), from: uint8(p.id), msg: b}
	if !p.detoured[to.id] {
		w.send(p.id, to.id, beatGot, b)
		return
	}
	if w.reaches(p.id, to.id) {
		w.after(w.delay()+w.between(0, detourLatency), e)
	}
	if w.net.cut[p.id][to.id] == 0 {
		w.after(w.delay(), e)
	}
}

// detourRules holds a process's rule for each peer.
type detourRules [maxHosts]reroute.Rule
