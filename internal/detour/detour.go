// Package detour sends hamgr's traffic to a peer over the second network while the first one fails between the two.
//
// It only changes routing. Packets keep their first addresses, and use the peer's second address as their gateway, so
// connections, certificates and heartbeat numbers stay the same. The protocols above see one path that has lost,
// reordered or duplicated a few packets.
//
//	rule.go     decides when a detour starts and ends, without a clock or I/O
//	probe.go    tests both networks, regardless of which one is in use
//	routing.go  maintains the kernel's routes and routing rules
//	detour.go   connects the three
//
// With the default heartbeat interval, a detour starts 120 to 160 ms after the failure. That is before TCP retransmits,
// a lease ends, or a peer that is heard on the second network is suspected.
//
// The package starts no goroutines. Run does all the work, except for Answer and Duplicate, which the detector calls.
package detour

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// idleRounds is by how much the rounds of an idle or absent peer are longer.
	idleRounds = 3
	// secondInterval is the time between two probes of the second network while it is not needed.
	secondInterval = time.Second
	// answerLifetime is how long a network counts as working after a reply.
	answerLifetime = 3 * secondInterval
	// repairInterval is how often routing is compared with the kernel's, because other programs can change it. During a
	// detour, activeRepairInterval applies, which also picks up the packet copies of new sessions.
	repairInterval       = 5 * time.Second
	activeRepairInterval = 500 * time.Millisecond
)

// The reasons why a detour that has a route would not work.
var (
	ErrNoAnswer = errors.New("probes that are routed through the second network get no reply")
	ErrNoTCP    = errors.New("TCP connections that are routed through the second network fail")
)

// Config describes this node.
type Config struct {
	First, Second netip.Addr
	Port          uint16        // hamgr's port; the next two are the source ports of the probes
	Key           []byte        // authenticates the probes
	Interval      time.Duration // between two heartbeats
	Log           *slog.Logger
	// KeepAddress is called when the first network stops answering, because the host may be about to lose First.
	KeepAddress func()
}

// Peer is another node that has a second address.
type Peer struct {
	Name          string
	First, Second netip.Addr
	Idle          bool // no guest depends on the path to this peer, so it is probed less often
}

// Status describes the paths to one peer.
type Status struct {
	First, Second bool   // the peer answers on that network
	Active        bool   // traffic uses the second network
	Device        string // the interface of the second network; empty if there is no route
	Obstacle      error  // why a detour would not work; nil if it has been tried successfully

	addr  netip.Addr
	flags byte // for replies to this peer
}

// Detour manages the detours of one node. Its methods are safe for concurrent use.
type Detour struct {
	cfg     Config
	sockets sockets
	wanted  atomic.Pointer[[]Peer]
	status  atomic.Pointer[map[string]Status]

	// Only Run uses the remaining fields.
	routing  *routing
	peers    map[netip.Addr]*peer
	repaired time.Time
	failure  error // of the last repair
}

// peer is the state of the paths to a Peer.
type peer struct {
	Peer
	rule    Rule
	route   route
	trial   trial
	round   Round     // the replies of the current round
	ends    time.Time // of the current round
	missing bool      // the last round had no reply on the first network
	ready   bool      // the peer's own trial has succeeded

	sequence uint64 // of the current round
	paths    [2]struct {
		sequence         uint64 // of the newest reply
		probed, answered time.Time
	}
}

// Open prepares the detours in the calling thread's network namespace. The host need not have its addresses yet.
func Open(cfg Config) (*Detour, error) {
	if cfg.First.Is4() != cfg.Second.Is4() {
		return nil, errors.New("addr and second_addr have different IP versions")
	}
	s, err := openSockets(cfg)
	if err != nil {
		return nil, err
	}
	r, err := openRouting(cfg.First, cfg.Port)
	if err != nil {
		s.close()
		return nil, err
	}
	d := &Detour{cfg: cfg, sockets: s, routing: r, peers: map[netip.Addr]*peer{}}
	d.SetPeers(nil)
	d.status.Store(&map[string]Status{})
	return d, nil
}

// Close ends all detours, and removes the routes and rules. No other method may be running.
func (d *Detour) Close() error {
	for _, p := range d.peers {
		p.trial.abort()
	}
	d.sockets.close()
	return d.routing.close()
}

// SetPeers replaces the peers, starting with the next round.
func (d *Detour) SetPeers(peers []Peer) { d.wanted.Store(&peers) }

// Status returns the status of each peer by name. The map must not be modified. A nil Detour has no peers.
func (d *Detour) Status() map[string]Status {
	if d == nil {
		return nil
	}
	return *d.status.Load()
}

// Run probes the peers and switches between the networks until ctx ends.
func (d *Detour) Run(ctx context.Context) {
	for wait.Sleep(ctx, d.step(time.Now())) == nil {
	}
}

// step ends the rounds that are due and starts the next ones. It returns the time until the next step.
func (d *Detour) step(now time.Time) time.Duration {
	changed := d.updatePeers()
	d.readReplies(now)
	var due, switched []*peer
	interval := repairInterval
	for _, p := range d.peers {
		if p.rule.Active() {
			interval = activeRepairInterval
		}
		if p.ends.Sub(now) > d.cfg.Interval { // A round may end early, so that all peers share their wake-ups.
			continue
		}
		due = append(due, p)
		wasActive, wasMissing := p.rule.Active(), p.missing
		d.endRound(p, now)
		if p.rule.Active() != wasActive {
			switched = append(switched, p)
		}
		changed = changed || p.missing && !wasMissing
	}

	if changed || len(switched) > 0 || now.Sub(d.repaired) >= interval {
		d.repair(now)
	}
	for _, p := range switched {
		if p.rule.Active() {
			d.routing.dropQueued(p.First)
			d.cfg.Log.Warn("using the second network, because the management network does not reach the node",
				"peer", p.Name)
		} else {
			d.routing.dropQueued(p.Second)
			d.cfg.Log.Info("no longer using the second network", "peer", p.Name)
		}
	}
	d.publish(now)

	for _, p := range due {
		d.startRound(p, now)
	}
	next := idleRounds * RoundBeats * d.cfg.Interval
	for _, p := range d.peers {
		next = min(next, p.ends.Sub(now))
	}
	return next
}

// updatePeers applies SetPeers, and reports whether any address has changed.
func (d *Detour) updatePeers() (changed bool) {
	gone := maps.Clone(d.peers)
	for _, wanted := range *d.wanted.Load() {
		p := d.peers[wanted.First]
		if p == nil {
			p = &peer{sequence: rand.Uint64() >> 1} // Recorded replies do not match a random sequence.
			p.paths[firstPath].sequence, p.paths[secondPath].sequence = p.sequence, p.sequence
			d.peers[wanted.First] = p
		}
		changed = changed || p.Second != wanted.Second
		p.Peer = wanted
		delete(gone, wanted.First)
	}
	for addr, p := range gone {
		p.trial.abort()
		delete(d.peers, addr)
	}
	return changed || len(gone) > 0
}

func (d *Detour) endRound(p *peer, now time.Time) {
	if p.round.Second {
		p.trial.start(d.cfg, p.First, now)
	}
	p.trial.poll(now)
	p.round.Blocked = !p.trial.passed || !p.ready
	p.rule.Observe(p.round, now)
	p.missing, p.round = !p.round.First, Round{}
}

func (d *Detour) startRound(p *peer, now time.Time) {
	p.sequence++
	d.probe(p, firstPath, now)
	needed := p.missing || p.rule.Active()
	if p.route.err == nil && (needed || now.Sub(p.paths[secondPath].probed) >= secondInterval) {
		d.probe(p, secondPath, now)
	}
	length := RoundBeats * d.cfg.Interval
	if p.rule.Absent() || p.Idle && !needed {
		length *= idleRounds
	}
	p.ends = now.Add(length)
}

// repair makes the kernel's routing match the state of the peers.
func (d *Detour) repair(now time.Time) {
	var routes []route
	missing := false
	for _, p := range d.peers {
		missing = missing || p.missing
		if p.route = d.routing.find(p.Peer); p.route.err == nil {
			p.route.active, p.route.down = p.rule.Active(), p.rule.FirstFailed()
			routes = append(routes, p.route)
		}
	}
	if missing {
		d.cfg.KeepAddress()
	}
	err := d.routing.apply(routes)
	if err != nil && d.failure == nil {
		d.cfg.Log.Warn("cannot route traffic through the second network", "err", err)
	}
	d.repaired, d.failure = now, err
}

func (d *Detour) publish(now time.Time) {
	all := make(map[string]Status, len(d.peers))
	for _, p := range d.peers {
		lifetime := max(answerLifetime, absentAfter*RoundBeats*d.cfg.Interval)
		s := Status{
			First:  now.Sub(p.paths[firstPath].answered) < lifetime && !p.rule.FirstFailed(),
			Second: now.Sub(p.paths[secondPath].answered) < lifetime,
			Active: p.route.active, Device: p.route.device, addr: p.First,
		}
		switch {
		case p.route.err != nil:
			s.Obstacle = p.route.err
		case d.failure != nil:
			s.Obstacle = d.failure
		case !s.Second:
			s.Obstacle = ErrNoAnswer
		case !p.trial.passed || !p.ready:
			s.Obstacle = ErrNoTCP
		}
		if p.rule.Wants() {
			s.flags |= flagWants
		}
		if p.trial.passed && d.failure == nil {
			s.flags |= flagReady
		}
		all[p.Name] = s
	}
	d.status.Store(&all)
}
