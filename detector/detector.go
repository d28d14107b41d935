package detector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/detector/reach"
	"github.com/hamgr/hamgr/internal/qos"
	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/internal/wait"
)

// The defaults of Config.
const (
	DefaultInterval     = 20 * time.Millisecond
	DefaultTimeout      = 250 * time.Millisecond
	DefaultProcessGrace = 8 * time.Second
)

// Config is how one node listens and to whom it speaks.
type Config struct {
	Self    string          // this node's name
	Listen  string          // host:port for the heartbeats of others; UDP
	Second  string          // the same on a network that shares no switch with that of Listen; none if empty
	Peers   map[string]Peer // every other node, by name
	Cluster string          // heartbeats of a cluster of another name are ignored
	Key     []byte          // the nodes' secret: a heartbeat that was made without it is ignored, too

	Interval          time.Duration // between two heartbeats; DefaultInterval if 0
	Timeout           time.Duration // of silence until a peer is suspected at the latest; DefaultTimeout if 0
	Floor             time.Duration // the same at the earliest, of a regular peer; 4 Interval, and lease.LeastSilence at least, if 0
	SecondPathTimeout time.Duration // the same, of a peer that is heard on the second path; judge.DefaultSecondPathTimeout if 0
	ProcessGrace      time.Duration // for a peer's hamgr to come back on a living host; DefaultProcessGrace if 0

	// MinTimeout is the silence that is always tolerated, both of the peers and of this node. It overrides the other
	// timeouts, and does not affect leases. If it and Floor are 0, a Timeout above DefaultTimeout is used.
	MinTimeout time.Duration

	// Incarnation tells this process of the node from an earlier one; the time if 0.
	Incarnation uint64

	// Voter is this node's part in leases: whether it grants them, and to whom. Nil: it
	// is no manager. It is asked often and must not block.
	Voter func() Voter

	// Answers says whether the owner of an address may ask what gets through to this node (package reach); nil: nobody may.
	Answers func(from netip.Addr) bool

	// MemoryFree is what this node can give to replicas, in bytes; nil: as much as is asked
	// for. Each heartbeat has it, so it must not block.
	MemoryFree func() uint64
	// HugePagesFree is the same for huge pages; nil: the node does not report them.
	HugePagesFree func() HugePages

	// Released returns the UUIDs of the guests that run on this node outside the cluster's control; nil: none. Each
	// heartbeat lists them, so it must not block.
	Released func() []string
	// LastSeconds holds the last known Peer.Second of each node. It is used to announce Released while Peers lacks it.
	LastSeconds map[string]string

	// Detour carries the first path over the second network while the first network fails; nil: nothing does.
	Detour Detour

	Now func() time.Time // time.Now if nil

	// Control may prepare the sockets that listen, see net.ListenConfig. Heartbeats can share their port with ESP.
	Control func(network, address string, c syscall.RawConn) error
}

// Detour reroutes the first path below the detector. Its methods must not block.
type Detour interface {
	// Answer returns the reply to a datagram that is one of its probes, and otherwise nil.
	Answer(datagram []byte, from netip.AddrPort) []byte
	// Duplicate reports whether the path to a peer is rerouted. If so, it also sends the heartbeat on the usual route.
	Duplicate(peer string, heartbeat []byte) (rerouted bool)
}

// noDetour is the Detour of a node that has none.
type noDetour struct{}

func (noDetour) Answer([]byte, netip.AddrPort) []byte { return nil }
func (noDetour) Duplicate(string, []byte) bool        { return false }

// Peer is where a node listens, each a host:port.
type Peer struct {
	Addr   string
	Second string // empty: nowhere
	Idle   bool   // neither node has a guest to protect: every idleEvery-th heartbeat will do
}

// idleEvery saves an idle node most of what heartbeats cost. Enough are left within Timeout.
const idleEvery = 3

// Voter is a manager's part in leases, as of the moment it is asked (see package lease).
type Voter struct {
	lease.Voter
	Index    uint64          // of the newest change of ownership, or of the managers, that it knows of
	Withheld map[string]bool // nodes that get no grant; not for writing
}

// Detector watches the peers of one node. Its methods may be called by any goroutine.
type Detector struct {
	hugePages sync.Map // each peer's last reported HugePages, by name

	cfg         Config
	cluster     uint64
	incarnation uint64
	listen      *net.UDPConn
	second      *net.UDPConn // nil: there is no second path

	firstSources, secondSources *sourceFilter // of listen and second

	mu       sync.Mutex // guards what follows
	table    *judge.Table
	links    map[string]*link
	seconds  map[string]*link // to those that have a second path, while this node has one
	holder   *lease.Holder
	sequence uint64
	changed  chan struct{} // closed at the next change, then replaced

	lastSeconds map[string]*link          // to Config.LastSeconds
	released    map[string]releasedReport // of peers that have ever listed a released guest
}

// New opens the listening socket; heartbeats flow once Run is called. Run closes it.
func New(cfg Config) (*Detector, error) {
	cfg.Interval = cmp.Or(cfg.Interval, DefaultInterval)
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	cfg.MinTimeout, cfg.Floor = cfg.minimum(), cfg.floor()
	cfg.SecondPathTimeout = cmp.Or(cfg.SecondPathTimeout, judge.DefaultSecondPathTimeout)
	cfg.ProcessGrace = cmp.Or(cfg.ProcessGrace, DefaultProcessGrace)
	if cfg.MemoryFree == nil {
		cfg.MemoryFree = func() uint64 { return math.MaxUint64 }
	}
	if cfg.Voter == nil {
		cfg.Voter = func() Voter { return Voter{} }
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Self == "" || len(cfg.Self) > MaxName {
		return nil, fmt.Errorf("detector: node name %q must be 1 to %d bytes long", cfg.Self, MaxName)
	}
	if cfg.Timeout < 2*cfg.Interval {
		return nil, fmt.Errorf("detector: a timeout of %v does not tolerate a lost heartbeat at an interval of %v; use at least twice the interval", cfg.Timeout, cfg.Interval)
	}
	conn, err := cfg.listen(cfg.Listen)
	if err != nil {
		return nil, err
	}
	var second *net.UDPConn
	secondSources := &sourceFilter{}
	if cfg.Second != "" {
		also := cfg
		also.Control = beforeItsAddress(cfg.Control)
		if second, err = also.listen(cfg.Second); err != nil {
			conn.Close()
			return nil, fmt.Errorf("%w (the second path)", err)
		}
		secondSources = also.newSourceFilter(second)
	}
	firstSources := cfg.newSourceFilter(conn)
	if cfg.Detour == nil {
		cfg.Detour = noDetour{}
	} else {
		for _, c := range []*net.UDPConn{conn, cmp.Or(firstSources.strangers, conn)} {
			_ = sockets.ControlConn(c, func(fd int) error { qos.PrepareProbes(fd); return nil }) // c is open
		}
	}
	cfg.Incarnation = cmp.Or(cfg.Incarnation, uint64(cfg.Now().UnixNano()))
	d := &Detector{
		cfg: cfg, cluster: clusterHash(cfg.Cluster), incarnation: cfg.Incarnation, listen: conn, second: second,
		firstSources: firstSources, secondSources: secondSources,
		holder: lease.NewHolder(cfg.Self, cfg.Incarnation),
		table:  judge.New(cfg.Self, cfg.Timeout, cfg.ProcessGrace), links: map[string]*link{}, seconds: map[string]*link{}, changed: make(chan struct{}),
	}
	d.lastSeconds, d.released = map[string]*link{}, map[string]releasedReport{}
	relink(d.lastSeconds, cfg.LastSeconds)
	d.table.SetFloor(cfg.Floor)
	d.table.SetMinimum(cfg.MinTimeout)
	d.table.SetSecondPathTimeout(cfg.SecondPathTimeout)
	d.SetPeers(cfg.Peers)
	return d, nil
}

func (c *Config) listen(hostPort string) (*net.UDPConn, error) {
	l := net.ListenConfig{Control: c.Control}
	conn, err := openHigh(func() (net.PacketConn, error) { return l.ListenPacket(context.Background(), "udp", hostPort) })
	if err != nil {
		return nil, fmt.Errorf("detector: listen for heartbeats on %s: %w", hostPort, err)
	}
	return conn.(*net.UDPConn), nil
}

// beforeItsAddress lets a socket listen at an address that the host does not have yet: networkd takes an address away while its switch is
// off, and hamgr has to start then, too.
func beforeItsAddress(control func(string, string, syscall.RawConn) error) func(string, string, syscall.RawConn) error {
	return func(network, address string, c syscall.RawConn) error {
		var set error
		err := c.Control(func(fd uintptr) {
			set = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) // also for IPv6, see ip(7)
		})
		if err = errors.Join(err, set); err == nil && control != nil {
			err = control(network, address, c)
		}
		return err
	}
}

// SetPeers replaces the peers; what is known of those who stay is kept. This node's own
// name in it is passed over.
func (d *Detector) SetPeers(peers map[string]Peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	first, second := map[string]string{}, map[string]string{}
	for name, p := range peers {
		if name == d.cfg.Self {
			continue
		}
		first[name] = p.Addr
		if d.second != nil && p.Second != "" {
			second[name] = p.Second
		}
	}
	same := maps.Equal(first, d.firstSources.configured) && maps.Equal(second, d.secondSources.configured)
	relink(d.links, first)
	relink(d.seconds, second)
	d.firstSources.setPeers(first)
	d.secondSources.setPeers(second)
	for name, l := range d.links {
		l.idle = peers[name].Idle
	}
	d.table.SetPeers(slices.Collect(maps.Keys(first)), d.cfg.Now())
	if !same {
		d.pulseLocked()
	}
}

// Run sends, listens and judges until ctx ends, which is no error. A Detector runs once.
func (d *Detector) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, d.closeListeners)
	defer stop()
	defer d.closeAll()
	var wg sync.WaitGroup
	defer wg.Wait()
	beating, cancel := context.WithCancel(ctx)
	defer cancel()
	defer d.closeListeners() // ends the second path
	wg.Go(func() {
		for wait.Sleep(beating, d.tick()) == nil {
		}
	})
	if d.firstSources.strangers != nil {
		wg.Go(func() { d.receiveStrangers(d.firstSources, d.heard) })
	}
	if d.secondSources.strangers != nil {
		wg.Go(func() { d.receiveStrangers(d.secondSources, d.heardSecond) })
	}
	if d.second != nil {
		wg.Go(func() { _ = d.receive(d.second, d.heardSecond) }) // a path less is what the first is for
	}
	if err := d.receive(d.listen, d.heard); ctx.Err() == nil {
		return fmt.Errorf("detector: read heartbeats on %s: %w", d.cfg.Listen, err)
	}
	return nil
}

func (d *Detector) closeListeners() {
	for _, conn := range []*net.UDPConn{d.listen, d.second, d.firstSources.strangers, d.secondSources.strangers} {
		if conn != nil {
			conn.Close()
		}
	}
}

func (d *Detector) closeAll() {
	d.closeListeners()
	d.mu.Lock()
	defer d.mu.Unlock()
	relink(d.links, nil)
	relink(d.seconds, nil)
	relink(d.lastSeconds, nil)
}

// receive ends when the socket is closed.
func (d *Detector) receive(conn *net.UDPConn, take func([]byte) (packet, bool)) error {
	buf, replied := make([]byte, maxPacket), replies{}
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			return err
		}
		if answer, _, _ := d.handle(buf[:n], from, take, replied); answer != nil {
			_, _ = conn.WriteToUDPAddrPort(answer, from) // A lost reply is repeated.
		}
	}
}

// handle takes in a datagram, and returns the reply if one is due. sender is set for a heartbeat. A datagram is useful
// if it is an authentic heartbeat, or a probe that is answered.
func (d *Detector) handle(b []byte, from netip.AddrPort, take func([]byte) (packet, bool), replied replies,
) (answer []byte, sender string, useful bool) {
	if answer := d.cfg.Detour.Answer(b, from); answer != nil {
		return answer, "", true
	}
	if reach.Is(b) {
		if answer := reach.Answer(b, d.cfg.Key); answer != nil && d.cfg.Answers != nil && d.cfg.Answers(from.Addr().Unmap()) {
			return answer, "", true
		}
		return nil, "", false
	}
	p, authentic := take(b)
	if authentic && replied.due(p, d.cfg.Now()) {
		answer = []byte(replyMessage)
	}
	return answer, p.Sender, authentic
}

func (d *Detector) heard(b []byte) (packet, bool) {
	return d.take(b, func(p packet, now time.Time) bool {
		changed := d.table.Heard(p.Heartbeat, now)
		d.holder.Heard(p.Sender, p.echo)
		return changed
	})
}

// heardSecond passes over the echo: there are no leases by the second path, whose rules
// know one path only.
func (d *Detector) heardSecond(b []byte) (packet, bool) {
	return d.take(b, func(p packet, now time.Time) bool { return d.table.HeardSecond(p.Heartbeat, now) })
}

func (d *Detector) take(b []byte, news func(packet, time.Time) bool) (p packet, authentic bool) {
	p, err := d.open(b)
	if err != nil {
		return p, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if news(p, d.cfg.Now()) {
		d.pulseLocked()
	}
	d.noteReleasedLocked(p)
	d.noteHugePages(p)
	return p, true
}

// sendSlack is by how much a heartbeat may be early, to leave with that to another node.
const sendSlack = 2 * time.Millisecond

// tick judges, then tells everybody if there is news, else those for whom it is time. It returns when to
// do it again. Sending a datagram does not block for longer than the kernel needs to queue it.
func (d *Detector) tick() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.cfg.Now()
	news := d.table.Tick(now)
	if news {
		d.pulseLocked()
	}
	again := d.cfg.Interval * idleEvery
	due := map[string]bool{}
	for name, l := range d.links {
		every := d.cfg.Interval
		if l.idle {
			every *= idleEvery
		} else if silent := d.table.SinceHeartbeat(name, now); silent > every*3/2 && silent < d.cfg.Timeout {
			every /= 2 // its kernel may say that hamgr has ended: that is heard with the heartbeat after
		}
		if news || now.Sub(l.sent) >= every-sendSlack {
			l.sent, due[name] = now, true
		}
		again = min(again, l.sent.Add(every).Sub(now))
	}
	if len(due) > 0 {
		d.sendLocked(due, now)
	}
	return d.table.NextTick(now, again)
}

func (d *Detector) sendLocked(due map[string]bool, now time.Time) {
	d.sequence++
	p := packet{Heartbeat: judge.Heartbeat{Sender: d.cfg.Self, Incarnation: d.incarnation, Sequence: d.sequence, Suspects: d.table.Gossip(), MemoryFree: d.cfg.MemoryFree()}}
	b := p.marshal(d.cluster)
	echoes := make(map[string]lease.Echo, len(due))
	for name := range due {
		echoes[name] = d.table.Echo(name)
	}
	v := d.cfg.Voter() // after the echoes: rule R2 of package lease
	d.holder.Sending(d.sequence, d.cfg.Now())
	var released []string
	if d.cfg.Released != nil {
		released = d.cfg.Released()
	}
	for name := range due {
		first := d.appendExtensions(appendEcho(b, v.Complete(name, echoes[name])), released)
		first = seal(first, d.cfg.Key)
		refused := d.links[name].send(first, localIP(d.listen))
		rerouted := d.cfg.Detour.Duplicate(name, first)
		// ICMP is not rerouted, so only the second path can show that a rerouted peer's daemon is down.
		refusedSecond := d.sendSecondLocked(name, b, released)
		if reset := d.knockLocked(name, rerouted, now); refused || rerouted && refusedSecond || reset {
			d.table.Refused(name, now)
		}
	}
}

// Complete is what a heartbeat to a node says of its lease, with the echo of that one's last.
func (v Voter) Complete(name string, e lease.Echo) lease.Echo {
	e.Term, e.Grant = v.Term, v.Leads && !v.Withheld[name]
	if e.Grant {
		e.Index = v.Index
	}
	return e
}

// localIP is the address that heartbeats leave from: the one that we listen on.
func localIP(listen *net.UDPConn) net.IP {
	ip := listen.LocalAddr().(*net.UDPAddr).IP
	if ip.IsUnspecified() {
		return nil
	}
	return ip
}

func (d *Detector) pulseLocked() {
	close(d.changed)
	d.changed = make(chan struct{})
}
