package judge

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
)

// State is what a node makes of a peer.
type State string

// The states of a peer; see the drawing in the package documentation.
const (
	Alive       State = "alive"
	Silent      State = "silent"
	ProcessDown State = "process-down"
	SecondPath  State = "second-path" // heard there, and not where it should be
	Deaf        State = "deaf"        // heard, and says that it hears nobody
)

// refusalFresh is for how long a refusal proves the peer's kernel alive: longer than
// the second between two that a kernel lets itself send.
const refusalFresh = 2500 * time.Millisecond

// refusalPause is for how long a kernel may be silent after a refusal because it has sent
// enough of them: a second (icmp_ratelimit, icmp(7)), and what the way takes.
const refusalPause = 1100 * time.Millisecond

// PeerStatus is what this node knows about one peer.
type PeerStatus struct {
	State     State
	Suspect   bool            // this node's own vote
	LastHeard time.Time       // last heartbeat; when the peer was added, if there was none
	HostSeen  time.Time       // last sign of life of its kernel: a heartbeat on any path, or a refusal
	Since     time.Time       // of State
	Refused   bool            // its kernel has said since, that nobody listens there
	Started   uint64          // its incarnation: another number is another process; 0 before the first heartbeat
	Suspects  map[string]bool // whom that peer suspects; not for writing

	MemoryFree uint64 // what it can give to replicas, in bytes

	Suspicions uint64 // how often this node has begun to suspect it
}

// Heartbeat is what a peer says of itself and of others.
type Heartbeat struct {
	Sender      string
	Incarnation uint64 // when the sender's process started, in ns since 1970
	Sequence    uint64 // grows by one with each heartbeat of an incarnation
	Suspects    []string
	MemoryFree  uint64 // what the sender can give to replicas, in bytes

	Minimum time.Duration // see Table.SetMinimum; 0 if the heartbeat does not contain it
}

// Table is what one node makes of its peers. It is not safe for concurrent use.
type Table struct {
	self              string
	timeout           time.Duration
	floor             time.Duration // of the patience with a peer, see SetFloor
	grace             time.Duration
	secondPathTimeout time.Duration // of silence until one heard on the second path only is suspected
	peers             map[string]*peer
	due               time.Time // when the next Tick was to come, at the earliest
	woke              time.Time // when this process ran again after it had stood still

	minimum  time.Duration          // see SetMinimum
	ticked   time.Time              // the time of the last Tick
	voteAges map[vote]time.Duration // see ageVotes
}

type peer struct {
	PeerStatus
	sequence  uint64
	past      []uint64      // earlier incarnations, the newest pastKept: who sends their heartbeats again is not the peer
	beats     int           // heartbeats of this incarnation, up to adaptAfter
	widest    time.Duration // gap between two of them, fading
	second    progress      // on the second path
	deafSince time.Time     // it has said since that it hears nobody
	refused   time.Time     // last refusal
	downSince time.Time     // first refusal since it was heard
	minimum   time.Duration // announced by this incarnation
}

// progress is how far the heartbeats on a path have got.
type progress struct {
	incarnation, sequence uint64
	at                    time.Time
}

// pastKept is more restarts than a peer has while an old heartbeat could be of use to anybody.
const pastKept = 64

// DefaultSecondPathTimeout is for how long a host is spared that is heard on the second path only.
const DefaultSecondPathTimeout = time.Second

// New makes the table of the node self. A peer is suspected after timeout of silence, or
// after grace if its host's kernel answers meanwhile.
func New(self string, timeout, grace time.Duration) *Table {
	return &Table{
		self: self, timeout: timeout, floor: timeout, grace: grace, secondPathTimeout: DefaultSecondPathTimeout,
		peers: map[string]*peer{}, voteAges: map[vote]time.Duration{},
	}
}

const (
	// adaptAfter heartbeats it is known how regular a peer is.
	adaptAfter = 128
	// suspicionLevel is the level of suspicion, silence in terms of the widest recent gap, from
	// which a peer is suspected.
	suspicionLevel = 4
	// gapDecay is by how much of itself the widest gap narrows with each heartbeat: half of
	// it in 355.
	gapDecay = 512
	// A peer on a machine that is very busy is late now and then. It may be silent for busyLevel times its
	// widest recent gap, even if that is more than the timeout, up to busyAtMost timeouts.
	busyLevel  = 2
	busyAtMost = 4
)

// SetFloor makes the table less patient with peers whose heartbeats come regularly. The level
// of suspicion is the silence in terms of the widest gap between two recent heartbeats, so
// it grows with time as in an accrual detector (Hayashibara et al., The phi accrual failure
// detector, SRDS 2004); the threshold is suspicious, within floor and the timeout.
func (t *Table) SetFloor(floor time.Duration) { t.floor = min(floor, t.timeout) }

// SetSecondPathTimeout sets for how long a host is spared that is heard on the second path only.
func (t *Table) SetSecondPathTimeout(d time.Duration) { t.secondPathTimeout = d }

// adaptiveTimeout returns how long a peer may be silent if there is no minimum.
func (t *Table) adaptiveTimeout(p *peer) time.Duration {
	if p.beats < adaptAfter {
		return t.timeout
	}
	if busy := busyLevel * p.widest; busy > t.timeout {
		return min(busy, busyAtMost*t.timeout)
	}
	return min(max(suspicionLevel*p.widest, t.floor), t.timeout)
}

// noteInterval takes in how long a heartbeat was waited for. After a gap of more than most, it was not a
// busy machine that kept it: a link was down.
func (p *peer) noteInterval(gap, most time.Duration, restarted bool) {
	if restarted {
		p.beats, p.widest = 0, 0
		return
	}
	if gap > most {
		gap = 0
	}
	p.beats = min(p.beats+1, adaptAfter)
	p.widest = max(gap, p.widest-p.widest/gapDecay)
}

// SetPeers keeps what is known of those who stay. A new one has the timeout to be heard.
func (t *Table) SetPeers(names []string, now time.Time) {
	next := map[string]*peer{}
	for _, n := range names {
		if next[n] = t.peers[n]; next[n] == nil {
			next[n] = &peer{PeerStatus: PeerStatus{State: Alive, LastHeard: now, HostSeen: now, Since: now}}
		}
	}
	t.peers = next
}

// Heard takes a heartbeat in and says whether it changed anything but the times.
// Late and doubled packets are dropped, and so is an older incarnation, unless the
// newer has fallen silent: a clock may have been set back between two starts.
func (t *Table) Heard(h Heartbeat, now time.Time) bool {
	peer := t.peers[h.Sender]
	if peer == nil {
		return false
	}
	restarted := h.Incarnation != peer.Started
	if !restarted && h.Sequence <= peer.sequence {
		return false
	}
	if restarted && (h.Incarnation < peer.Started && peer.State == Alive || slices.Contains(peer.past, h.Incarnation)) {
		return false
	}
	if restarted {
		peer.past = append(peer.past[max(0, len(peer.past)+1-pastKept):], peer.Started)
		peer.minimum = 0
	}
	peer.minimum = max(peer.minimum, h.Minimum) // A full heartbeat omits it.
	suspects := map[string]bool{}
	for _, n := range h.Suspects {
		suspects[n] = true
	}
	changed := restarted || !maps.Equal(peer.Suspects, suspects)
	peer.Suspects = suspects
	peer.noteInterval(now.Sub(peer.LastHeard), busyAtMost*t.timeout, restarted)
	peer.Started, peer.sequence = h.Incarnation, h.Sequence
	peer.LastHeard, peer.HostSeen, peer.MemoryFree = now, now, h.MemoryFree
	peer.downSince, peer.Refused = time.Time{}, false
	if deaf := peer.Suspects[h.Sender]; !deaf || restarted {
		peer.deafSince = time.Time{}
	} else if peer.deafSince.IsZero() {
		peer.deafSince = now
	}
	return t.judge(peer, now) || changed
}

// HeardSecond takes a heartbeat in that came by the second path. It proves that the host
// lives and says no more: what a node that is cut off thinks of others does not count. One older than
// the newest on the first path proves nothing: somebody may have recorded it there.
func (t *Table) HeardSecond(h Heartbeat, now time.Time) bool {
	peer := t.peers[h.Sender]
	if peer == nil || slices.Contains(peer.past, h.Incarnation) ||
		h.Incarnation == peer.second.incarnation && h.Sequence <= peer.second.sequence ||
		h.Incarnation == peer.Started && h.Sequence < peer.sequence {
		return false
	}
	if h.Incarnation < max(peer.second.incarnation, peer.Started) && now.Sub(peer.second.at) < t.timeout {
		return false
	}
	peer.second = progress{h.Incarnation, h.Sequence, now}
	peer.HostSeen = now
	return t.judge(peer, now)
}

// Refused notes that the peer's kernel answered: nobody listens there.
func (t *Table) Refused(name string, now time.Time) {
	peer := t.peers[name]
	if peer == nil {
		return
	}
	if peer.downSince.IsZero() {
		peer.downSince = now
	}
	peer.refused, peer.HostSeen, peer.PeerStatus.Refused = now, now, true
}

// RefusalOverdue reports whether a peer counts as ProcessDown, but its kernel should have refused another heartbeat by now.
func (t *Table) RefusalOverdue(name string, now time.Time) bool {
	p := t.peers[name]
	return p != nil && p.State == ProcessDown && now.Sub(p.refused) >= refusalPause
}

// Tick judges every peer and says whether anything changed. Time in which this process
// itself stood still is not held against the peers: their heartbeats wait in our socket.
func (t *Table) Tick(now time.Time) bool {
	if gap := now.Sub(t.due); !t.due.IsZero() && gap > t.standstill() {
		for _, p := range t.peers {
			p.LastHeard, p.HostSeen = shift(p.LastHeard, gap), shift(p.HostSeen, gap)
			p.refused, p.downSince = shift(p.refused, gap), shift(p.downSince, gap)
			p.second.at, p.deafSince = shift(p.second.at, gap), shift(p.deafSince, gap)
		}
		t.woke, t.ticked = now, shift(t.ticked, gap)
	}
	t.due = now
	changed := false
	for _, p := range t.peers {
		changed = t.judge(p, now) || changed
	}
	t.ageVotes(now.Sub(t.ticked))
	t.ticked = now
	return changed
}

// standstill is by how much a Tick is late when this process did not run.
func (t *Table) standstill() time.Duration { return t.floor / 2 }

// NextTick is how long after a Tick the next one is due, if nothing is heard meanwhile, and next at most.
func (t *Table) NextTick(now time.Time, next time.Duration) time.Duration {
	for _, p := range t.peers {
		switch {
		case p.State == Silent: // until it is heard
		case p.State == Alive && p.deafSince.IsZero():
			next = min(next, p.LastHeard.Add(t.timeoutFor(p)).Sub(now))
		default:
			next = min(next, t.standstill()/4)
		}
	}
	t.due = now.Add(next)
	return next
}

// justWoke says that this process has stood still until now, or a moment ago.
func (t *Table) justWoke(now time.Time) bool {
	stands := !t.due.IsZero() && now.Sub(t.due) > t.standstill()
	return stands || !t.woke.IsZero() && now.Sub(t.woke) < t.timeout
}

func shift(at time.Time, by time.Duration) time.Time {
	if at.IsZero() {
		return at
	}
	return at.Add(by)
}

// judge is the one transition function of a peer.
func (t *Table) judge(p *peer, now time.Time) bool {
	state, suspect := Alive, false
	switch {
	case now.Sub(p.LastHeard) < t.timeoutFor(p):
		if !p.deafSince.IsZero() && now.Sub(p.deafSince) >= t.deafTimeout(p) {
			state, suspect = Deaf, true
		}
	case p.kernelMayAnswer(now):
		state, suspect = ProcessDown, !p.downSince.IsZero() && now.Sub(p.downSince) >= t.grace
	case !p.second.at.IsZero() && now.Sub(p.second.at) < t.timeoutFor(p):
		state, suspect = SecondPath, now.Sub(p.LastHeard) >= t.secondPathTimeout
	default:
		state, suspect = Silent, true
	}
	changed := state != p.State || suspect != p.Suspect
	if state != p.State {
		p.Since = now
	}
	if suspect && !p.Suspect {
		p.Suspicions++
	}
	p.State, p.Suspect = state, suspect
	return changed
}

// kernelMayAnswer says that the peer's kernel lives, or may not have been at liberty to say so:
// it has refused a short while ago, before a hamgr that has fallen silent since was there.
func (p *peer) kernelMayAnswer(now time.Time) bool {
	if p.refused.IsZero() {
		return false
	}
	if p.LastHeard.After(p.refused) {
		return now.Sub(p.refused) < refusalPause
	}
	return now.Sub(p.refused) < refusalFresh
}

// Isolated says that no peer's kernel gives a sign of life where it should, though there
// are peers: the one cut off may be this node.
func (t *Table) Isolated() bool {
	for _, p := range t.peers {
		if p.State != Silent && p.State != SecondPath {
			return false
		}
	}
	return len(t.peers) > 0
}

// Gossip is whom the next heartbeat suspects, by name. An isolated node accuses itself only.
func (t *Table) Gossip() []string {
	if t.Isolated() {
		return []string{t.self}
	}
	var out []string
	for n, p := range t.peers {
		if p.Suspect {
			out = append(out, n)
		}
	}
	slices.Sort(out)
	return out
}

// Echo is what was heard of a peer last, for package lease; the sender adds its term.
// A peer that reports hearing nobody gets no echo, so its lease expires although its heartbeats arrive.
func (t *Table) Echo(name string) lease.Echo {
	p := t.peers[name]
	if p == nil {
		return lease.Echo{}
	}
	if !p.deafSince.IsZero() {
		return lease.Echo{Incarnation: p.Started}
	}
	return lease.Echo{Incarnation: p.Started, Sequence: p.sequence}
}

// Status is what is known of each peer.
func (t *Table) Status() map[string]PeerStatus {
	out := make(map[string]PeerStatus, len(t.peers))
	for name, p := range t.peers {
		out[name] = p.PeerStatus
	}
	return out
}

// Suspected says whether more than half of voters (this node among them, if named)
// suspect name, and in words why. The word of a voter counts while it is heard; that of
// the accused about itself counts too. This node is not suspected when it has just stood still: the others have yet to hear it again.
func (t *Table) Suspected(name string, voters []string, now time.Time) (bool, string) {
	if name == t.self && t.justWoke(now) {
		return false, ""
	}
	votes := t.Votes(name, voters)
	if votes <= len(voters)/2 || !t.minimumPassed(name, voters) {
		return false, ""
	}
	return true, t.cause(name, votes, len(voters), now)
}

// Votes counts the voters that suspect name.
func (t *Table) Votes(name string, voters []string) (votes int) {
	for _, v := range voters {
		if t.votes(v, name) {
			votes++
		}
	}
	return votes
}

func (t *Table) votes(voter, about string) bool {
	if voter == t.self {
		if about == t.self {
			return t.Isolated()
		}
		p := t.peers[about]
		return p != nil && p.Suspect
	}
	p := t.peers[voter]
	return p != nil && (p.State == Alive || p.State == Deaf) && p.Suspects[about] // a deaf one accuses itself only
}

func (t *Table) cause(name string, votes, voters int, now time.Time) string {
	p := t.peers[name]
	by := fmt.Sprintf("suspected by %d of %d managers", votes, voters)
	if p == nil {
		return by
	}
	ago := now.Sub(p.LastHeard).Round(time.Millisecond)
	switch p.State {
	case ProcessDown:
		return fmt.Sprintf("hamgr on %s has been down for %v, although its host responds; %s", name, ago, by)
	case Deaf:
		return fmt.Sprintf("%s sends heartbeats, but has received none for %v; %s", name, now.Sub(p.deafSince).Round(time.Millisecond), by)
	case SecondPath:
		return fmt.Sprintf("%s is reachable only on its second path, no heartbeat for %v; %s", name, ago, by)
	case Silent:
		if at := p.second.at; !at.IsZero() {
			return fmt.Sprintf("no heartbeat from %s for %v, on its second path for %v; %s", name, ago, now.Sub(at).Round(time.Millisecond), by)
		}
		return fmt.Sprintf("no heartbeat from %s for %v; %s", name, ago, by)
	}
	return by
}

// HostSilence is for how long no sign of life has come from the host of peer, its kernel
// included; 0 while it is not Silent, and for this node itself.
func (t *Table) HostSilence(peer string, now time.Time) time.Duration {
	p := t.peers[peer]
	if p == nil || p.State != Silent {
		return 0
	}
	return now.Sub(p.HostSeen)
}

// SinceHeartbeat is for how long no heartbeat of peer has come, whatever its kernel answers. It is 0 for
// an unknown peer. Heartbeats that Echo ignores do not count.
func (t *Table) SinceHeartbeat(peer string, now time.Time) time.Duration {
	p := t.peers[peer]
	if p == nil {
		return 0
	}
	if !p.deafSince.IsZero() {
		return now.Sub(p.deafSince)
	}
	return now.Sub(p.LastHeard)
}

// Peers are the names of all peers, in order.
func (t *Table) Peers() []string { return slices.Sorted(maps.Keys(t.peers)) }
