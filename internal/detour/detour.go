// Package detour sends hamgr's traffic to a peer over the second network while the first one fails between the two.
//
// It only changes routing. Packets keep their first addresses, and use the peer's second address as their gateway, so
// connections, certificates and heartbeat numbers stay the same. The protocols above see one path that has lost,
// reordered or duplicated a few packets.
//
//	rule.go     decides when a detour starts and ends, without a clock or I/O
//	probe.go    tests both networks, regardless of which one is in use
//	trial.go    tests whether a network carries TCP with full-size packets
//	defect.go   finds the faults of a first network that still answers probes
//	size.go     notices when the first network's MTU shrinks
//	routing.go  maintains the kernel's routes and routing rules
//	detour.go   connects them
//
// With the default heartbeat interval, a detour starts 120 to 160 ms after the failure. That is before TCP retransmits,
// a lease ends, or a peer that is heard on the second network is suspected.
//
// The package starts no goroutines. Run does all the work, except for Answer and Duplicate, which the detector calls.
package detour

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	ErrNoAnswer  = errors.New("probes that are routed through the second network get no reply")
	ErrNoTCP     = errors.New("TCP connections that are routed through the second network fail, or lose their full-size packets")
	ErrMisrouted = errors.New("probes for the second network take another network")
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
	First, Second bool   // the peer answers on that network, and the first has no defect
	Active        bool   // traffic uses the second network
	Device        string // the interface of the second network; empty if there is no route
	Obstacle      error  // why a detour would not work; nil if it has been tried successfully
	Defect        Defect // of the first network
	PeerDetouring bool   // the peer uses the second network for some node

	addr, secondAddr netip.Addr
	heartbeats       *heartbeatCount
	flags            byte // for replies to this peer
}

// Detour manages the detours of one node. Its methods are safe for concurrent use.
type Detour struct {
	cfg     Config
	sockets sockets
	wanted  atomic.Pointer[[]Peer]
	status  atomic.Pointer[map[string]Status]

	// Only Run uses the remaining fields.
	routing   *routing
	peers     map[netip.Addr]*peer
	repaired  time.Time
	failure   error  // of the last repair
	overruled string // see routing.overruled
}

// peer is the state of the paths to a Peer.
type peer struct {
	Peer
	rule    Rule
	route   route
	trial   trial     // of the second network
	round   Round     // the replies of the current round
	ends    time.Time // of the current round
	missing bool      // the last round had no reply on the first network
	silent  bool      // nor on the second

	ready, smallOnly, checks, detouring bool // the flags of the peer's last reply

	tcp        tcpCheck
	size       sizeCheck
	loss       lossCount
	heartbeats *heartbeatCount

	sequence uint64 // of the current round
	paths    [2]struct {
		sequence         uint64 // of the newest reply
		probed, answered time.Time
		heard            time.Time // when the last reply arrived, through any network
		strayed          bool      // that was the wrong one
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
	r.second = cfg.Second
	d := &Detour{cfg: cfg, sockets: s, routing: r, peers: map[netip.Addr]*peer{}}
	d.SetPeers(nil)
	d.status.Store(&map[string]Status{})
	return d, nil
}

// Close ends all detours, and removes the routes and rules. No other method may be running.
func (d *Detour) Close() error {
	for _, p := range d.peers {
		p.trial.abort()
		p.tcp.abort()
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
		wasActive, wasFailed, wasMissing, wasSilent := p.rule.Active(), p.rule.FirstFailed(), p.missing, p.silent
		d.endRound(p, now)
		if p.rule.Active() != wasActive {
			switched = append(switched, p)
		}
		lostReply := p.missing && !wasMissing || wasActive && p.silent && !wasSilent // Routing may be the cause.
		changed = changed || lostReply || p.rule.FirstFailed() != wasFailed
	}

	if changed || len(switched) > 0 || now.Sub(d.repaired) >= interval {
		d.repair(now)
	}
	for _, p := range switched {
		if p.rule.Active() {
			d.routing.dropQueued(p.First)
			d.cfg.Log.Warn("using the second network, because the management network does not reach the node",
				"peer", p.Name, "cause", p.cause())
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
			p.heartbeats = new(heartbeatCount)
			p.paths[firstPath].sequence, p.paths[secondPath].sequence = p.sequence, p.sequence
			d.peers[wanted.First] = p
		}
		changed = changed || p.Second != wanted.Second
		p.Peer = wanted
		delete(gone, wanted.First)
	}
	for addr, p := range gone {
		p.trial.abort()
		p.tcp.abort()
		delete(d.peers, addr)
	}
	return changed || len(gone) > 0
}

func (d *Detour) endRound(p *peer, now time.Time) {
	for i, path := range p.paths {
		p.paths[i].strayed = path.strayed && now.Sub(path.heard) < answerLifetime
	}
	p.tryFirst(d.cfg, now)
	if p.round.Second && (p.trial.due(now) || p.trial.began.Before(p.tcp.since)) {
		p.trial.start(d.cfg, secondPath, p.First, now)
	}
	p.trial.poll(now, trialTimeout)
	p.round.Defective = p.defect() != "" && p.secondCarriesLarge()
	// A second network that loses full-size packets stalls replication, so it only replaces a faulty first one.
	firstWorks := p.round.First && !p.rule.FirstFailed() && p.defect() == ""
	p.round.Blocked = !p.trial.connects() || !p.ready || firstWorks && !p.secondCarriesLarge()
	p.rule.Observe(p.round, now)
	p.missing, p.silent, p.round = !p.round.First, !p.round.First && !p.round.Second, Round{}
}

// secondCarriesLarge reports whether full-size packets cross the second network in both directions.
func (p *peer) secondCarriesLarge() bool { return p.trial.passed && !p.smallOnly }

// cause says for the log why the detour has started.
func (p *peer) cause() string {
	if !p.rule.Wants() {
		return "requested by the peer"
	}
	return cmp.Or(string(p.defect()), "no reply")
}

func (d *Detour) startRound(p *peer, now time.Time) {
	p.sequence++
	d.probeSize(p, now)
	d.probe(p, firstPath, now)
	needed := p.missing || p.rule.Active()
	doubted := p.loss.gaps > 0 || p.tcp.failures > 0 || p.defect() != ""
	if p.route.err == nil && (needed || doubted || now.Sub(p.paths[secondPath].probed) >= secondInterval) {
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
	d.repaired, d.failure, d.overruled = now, err, d.routing.overruled
}

func (d *Detour) publish(now time.Time) {
	all := make(map[string]Status, len(d.peers))
	var flags byte
	for _, p := range d.peers {
		if p.route.active {
			flags = flagDetouring
		}
	}
	for _, p := range d.peers {
		lifetime := max(answerLifetime, absentAfter*RoundBeats*d.cfg.Interval)
		s := Status{
			First:  now.Sub(p.paths[firstPath].answered) < lifetime && !p.rule.FirstFailed() && p.defect() == "",
			Second: now.Sub(p.paths[secondPath].answered) < lifetime,
			Active: p.route.active, Device: p.route.device, Defect: p.defect(), PeerDetouring: p.detouring,
			addr: p.First, secondAddr: p.Second, heartbeats: p.heartbeats, flags: flags,
		}
		switch {
		case p.route.err != nil:
			s.Obstacle = p.route.err
		case d.failure != nil:
			s.Obstacle = d.failure
		case p.paths[secondPath].strayed:
			s.Obstacle = ErrMisrouted
		case !s.Second:
			s.Obstacle = ErrNoAnswer
		case !p.secondCarriesLarge() || !p.ready:
			s.Obstacle = ErrNoTCP
		}
		if s.Obstacle != nil && d.overruled != "" {
			s.Obstacle = fmt.Errorf("%w; %w (%s)", s.Obstacle, ErrOverruled, d.overruled)
		}
		if p.rule.Wants() {
			s.flags |= flagWants
		}
		if p.trial.connects() && d.failure == nil && !p.paths[secondPath].strayed {
			s.flags |= flagReady
		}
		if p.trial.smallOnly {
			s.flags |= flagSmallOnly
		}
		all[p.Name] = s
	}
	d.status.Store(&all)
}
