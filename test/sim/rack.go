package sim

import (
	"math/rand/v2"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Rack describes a power cut of all hosts. The primary of the first guest fails first, and the other hosts follow when
// its failover has reached a step. The power returns at Schedule.Calm.
type Rack struct {
	Step       Step          `json:"step"`
	Delay      time.Duration `json:"delay_ns"`       // from that step until the backup host fails
	Spread     time.Duration `json:"spread_ns"`      // the longest time for which the remaining hosts outlive the step
	Flush      time.Duration `json:"flush_ns"`       // how long a replica takes to flush
	MinTimeout time.Duration `json:"min_timeout_ns"` // the setting heartbeat.min_timeout
}

// Step is a point in a failover.
type Step string

// The steps of a failover.
const (
	PrimaryOff Step = "primary-off"
	Decided    Step = "decided"
	Flushing   Step = "flushing"
	Sealed     Step = "sealed"
	Confirmed  Step = "confirmed"
	Resumed    Step = "resumed"
	Answered   Step = "answered"
	Reported   Step = "reported"
)

var steps = []Step{PrimaryOff, Decided, Flushing, Sealed, Confirmed, Resumed, Answered, Reported}

const (
	rackEvery    = 50              // one seed in this many uses drawRack
	stalledFlush = 4 * time.Second // longer than a failover waits
)

// drawRack draws a healthy cluster whose guest has disks and autostart, and a power cut.
func drawRack(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x7261636b))
	ms := func(choices ...int) time.Duration {
		return time.Duration(choices[r.IntN(len(choices))]) * time.Millisecond
	}
	rack := Rack{
		Step: steps[r.IntN(len(steps))], Delay: ms(0, 0, 0, 5, 50), Spread: ms(1, 300, 2000),
		Flush: ms(2, 100, 500, 900), MinTimeout: ms(0, 0, 5000, 12000),
	}
	if r.IntN(5) == 0 {
		rack.Flush = stalledFlush
	}
	if rack.Step == Confirmed && r.IntN(2) == 0 { // The guest serves clients, but no quorum records that it runs.
		rack.Delay, rack.Spread = time.Second, 300*time.Microsecond
	}
	if rack.Step == PrimaryOff { // The others may outlive the decision.
		detection := max(rack.MinTimeout, suspectAfter)
		rack.Delay, rack.Spread = time.Duration(r.Int64N(int64(detection))), 2*detection
	}

	shape := [][2]int{{3, 3}, {4, 3}, {5, 5}}[r.IntN(3)]
	guest := VM{
		Primary: r.IntN(shape[0]), Pinned: -1, Auto: true, Anew: r.IntN(4) == 0, Epoch: 100 * time.Millisecond,
		Mode: []core.Mode{core.Buffer, core.Buffer, core.ModeRestart}[r.IntN(3)],
	}
	away := 0
	if unconfirmed := rack.Step == Decided && rack.Delay == 0; unconfirmed && r.IntN(2) == 0 {
		guest.Primary, away = 0, 2 // The guest must start without its backup host, which is the first other one.
	}
	return Schedule{
		Away: away, Seed: seed, Rack: rack, Hosts: shape[0], Managers: shape[1], VMs: []VM{guest}, Latency: 100 * time.Microsecond,
		Jitter: time.Millisecond, Faults: []Fault{{Kind: PowerOff, At: timedWarmUp, Target: Primary}},
		Calm: timedWarmUp + rack.MinTimeout + rack.Flush + rack.Spread + 4*time.Second,
	}
}

func (r Rack) planned() bool { return r.Step != "" }

// cutRack runs after each event, and cuts the remaining hosts' power once the failover has reached its step.
func (w *World) cutRack() {
	rack := w.schedule.Rack
	if !rack.planned() || w.stable || w.stats.RackCuts > 0 {
		return
	}
	g := w.vms[0]
	if w.hosts[w.schedule.VMs[0].Primary].up {
		w.successor = hostOf(g.agreed().Backup)
		return
	}
	if w.successor < 0 || !g.reached(rack.Step, w.hosts[w.successor]) {
		return
	}

	w.stats.RackCuts++
	for _, h := range w.hosts {
		delay := w.between(0, rack.Spread)
		if h.id == w.successor {
			delay = rack.Delay
		}
		w.after(min(delay, w.schedule.Calm-w.now-1), event{kind: cutPower, to: uint8(h.id)})
	}
}

// reached reports whether the guest's failover to a host has taken a step.
func (g *vm) reached(step Step, to *host) bool {
	p, d, c := g.agreed(), to.disks[g.id], to.copies[g.id]
	decided := p.Primary == to.name
	switch step {
	case Decided:
		return decided
	case Flushing:
		return decided && d.cached
	case Sealed:
		return d.promoted && !d.cached
	case Confirmed:
		return decided && !p.Provisional
	case Resumed:
		return c != nil
	case Answered:
		return c != nil && g.branches[c.branch].seen > 0
	case Reported:
		return decided && p.Phase != core.Recovering
	}
	return true
}

// restoreRack lets the hosts boot in any order.
func (w *World) restoreRack() {
	for _, h := range w.hosts {
		if w.schedule.Rack.planned() {
			longest := []time.Duration{time.Second, 3 * time.Second, 2 * core.LostAfter}[w.rng.IntN(3)]
			w.after(w.between(0, longest), event{kind: bootHost, to: uint8(h.id)})
		}
	}
}

// rackMustRecover reports whether the guest has to run again without an operator.
func (w *World) rackMustRecover(p core.Protection) bool {
	asksOperator := w.schedule.Rack.Flush == stalledFlush && len(p.Diverged) > 0
	return w.schedule.Rack.planned() && !asksOperator
}
