package detector

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/detector/reach"
	"github.com/hamgr/hamgr/test/check"
	"golang.org/x/sys/unix"
)

// grace is for how long a process may be gone whose host answers.
const grace = 400 * time.Millisecond

// node is one detector on the loopback, run until stopped.
type node struct {
	*Detector
	name, addr string
	stop       func()
}

func start(t *testing.T, name, listen string) *node {
	t.Helper()
	d, err := New(Config{Self: name, Listen: listen, Second: "127.0.0.1:0", Cluster: "test", ProcessGrace: grace, Timeout: 200 * time.Millisecond, MemoryFree: func() uint64 { return uint64(name[0]) }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx) }()
	n := &node{Detector: d, name: name, addr: d.listen.LocalAddr().String()}
	n.stop = func() {
		if cancel(); done == nil {
			return
		}
		if err := check.Receive(t, done, "the detector ends"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		done = nil
	}
	t.Cleanup(n.stop)
	return n
}

// until waits for a change that makes ok true.
func (n *node) until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	limit := time.After(time.Minute)
	for {
		changed := n.Changed()
		if ok() {
			return
		}
		select {
		case <-changed:
		case <-limit:
			t.Fatalf("%s never saw %s: %+v", n.name, what, n.Status())
		}
	}
}

// TestLoopback sees over real sockets: everybody alive, a process gone (the kernel says
// so), the grace over with a majority, and the process back.
func TestLoopback(t *testing.T) {
	names := []string{"a", "b", "c"}
	nodes := map[string]*node{}
	peers := map[string]Peer{}
	for _, n := range names {
		nodes[n] = start(t, n, "127.0.0.1:0")
		peers[n] = Peer{Addr: nodes[n].addr}
	}
	for _, n := range nodes {
		n.SetPeers(peers)
	}
	a, c := nodes["a"], nodes["c"]
	a.until(t, "b and c", func() bool { s := a.Status(); return s["b"].Started != 0 && s["c"].Started != 0 })
	if len(a.Status()) != 2 {
		t.Fatalf("a has itself among its peers: %v", a.Status())
	}
	if free := a.MemoryFree(); !maps.Equal(free, map[string]uint64{"a": 'a', "b": 'b', "c": 'c'}) {
		t.Fatalf("a knows of the free memory: %v", free)
	}
	first := a.Status()["c"].Started

	stopped := time.Now()
	c.stop()
	a.until(t, "c's process gone", func() bool { return a.Status()["c"].State == ProcessDown })
	if dead, cause := a.Suspected("c", names); dead && time.Since(stopped) < grace {
		t.Fatalf("given up within its grace: %s", cause)
	}
	a.until(t, "a majority against c", func() bool { dead, _ := a.Suspected("c", names); return dead })
	if _, cause := a.Suspected("c", names); !strings.Contains(cause, "its host responds") || !strings.Contains(cause, "2 of 3") {
		t.Fatalf("cause: %s", cause)
	}
	a.until(t, "that c's kernel answers", func() bool { return a.HostSilence("c") == 0 })

	start(t, "c", c.addr).SetPeers(peers)
	a.until(t, "c back", func() bool { s := a.Status()["c"]; return s.State == Alive && s.Started > first })
}

// A host that is gone answers nothing at all. A socket that nobody reads stands for it.
func TestSilentHost(t *testing.T) {
	mute, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	a, b := start(t, "a", "127.0.0.1:0"), start(t, "b", "127.0.0.1:0")
	peers := map[string]Peer{"a": {Addr: a.addr}, "b": {Addr: b.addr}, "h": {Addr: mute.LocalAddr().String()}}
	a.SetPeers(peers)
	b.SetPeers(peers)
	voters := []string{"a", "b", "h"}
	a.until(t, "h given up", func() bool { dead, _ := a.Suspected("h", voters); return dead })
	if s := a.HostSilence("h"); s < 200*time.Millisecond {
		t.Fatalf("silent for %v", s)
	}
	a.until(t, "that it is not isolated: it hears b", func() bool { return !a.SelfIsolated() })
	b.stop()
}

// TestSecondPathShell cuts the first path only: what b sends there goes to nobody.
func TestSecondPathShell(t *testing.T) {
	mute, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	a, b := start(t, "a", "127.0.0.1:0"), start(t, "b", "127.0.0.1:0")
	second := func(n *node) string { return n.second.LocalAddr().String() }
	a.SetPeers(map[string]Peer{"b": {Addr: b.addr, Second: second(b)}})
	b.SetPeers(map[string]Peer{"a": {Addr: mute.LocalAddr().String(), Second: second(a)}})
	a.until(t, "b on its second path", func() bool { return a.Status()["b"].State == SecondPath })
	b.until(t, "a on the first path", func() bool { return b.Status()["a"].State == Alive })
	a.until(t, "b given up all the same", func() bool { return a.Status()["b"].Suspect })
	b.stop()
	a.until(t, "b's process gone", func() bool { return a.Status()["b"].State == ProcessDown })
}

// TestReach: nodes may ask what gets through to a node, on both paths. Nobody else gets an answer.
func TestReach(t *testing.T) {
	key := []byte("the key of the cluster")
	here, elsewhere := netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2")
	d, err := New(Config{Self: "a", Listen: "127.0.0.1:0", Second: "127.0.0.1:0", Key: key, Answers: func(from netip.Addr) bool { return from == here }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx) }()
	for _, c := range []struct {
		name string
		at   *net.UDPConn
		from netip.Addr
		key  []byte
		gets bool
	}{
		{"a node", d.listen, here, key, true}, {"a node, on the second path", d.second, here, key, true},
		{"one without the key", d.listen, here, []byte("a guess"), false}, {"another address", d.listen, elsewhere, key, false},
	} {
		r, err := reach.Ask(t.Context(), c.from, netip.MustParseAddrPort(c.at.LocalAddr().String()), c.key)
		if err != nil || r.Most > 0 != c.gets || c.gets && r.Most != r.MTU {
			t.Errorf("%s: %+v, %v", c.name, r, err)
		}
	}
	cancel()
	if err := check.Receive(t, done, "the detector ends"); err != nil {
		t.Error(err)
	}
}

// TestSecondPathIsDown: the host does not have its second address at the moment.
func TestSecondPathIsDown(t *testing.T) {
	d, err := New(Config{Self: "a", Listen: "127.0.0.1:0", Second: "192.0.2.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	d.listen.Close()
	d.second.Close()
}

func TestNewRefusesBadConfig(t *testing.T) {
	taken := start(t, "a", "127.0.0.1:0")
	for _, cfg := range []Config{
		{Self: "", Listen: "127.0.0.1:0"},
		{Self: strings.Repeat("n", 64), Listen: "127.0.0.1:0"},
		{Self: "a", Listen: "nonsense"},
		{Self: "a", Listen: "127.0.0.1:0", Interval: time.Second, Timeout: time.Second},
		{Self: "a", Listen: taken.addr},
		{Self: "a", Listen: "127.0.0.1:0", Second: taken.addr},
	} {
		if _, err := New(cfg); err == nil {
			t.Errorf("%+v was taken", cfg)
		}
	}
}

// TestListenersAreClosedEarly: what a node opens after its heartbeats' socket, and that is all
// that takes long to close, has a lower descriptor: the kernel closes it later.
func TestListenersAreClosedEarly(t *testing.T) {
	conn, err := (&Config{}).listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var listener uintptr
	raw.Control(func(fd uintptr) { listener = fd })
	for range 100 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if f.Fd() > listener {
			t.Fatalf("the listener has descriptor %d, and something later %d", listener, f.Fd())
		}
	}
}

// TestFewDescriptors: a process that may not open so many listens all the same.
func TestFewDescriptors(t *testing.T) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	few := limit
	few.Cur = 64
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &few); err != nil {
		t.Fatal(err)
	}
	defer unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)
	conn, err := (&Config{}).listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

// TestForgedHeartbeats: only a heartbeat that was made with the cluster's key keeps a host alive, and that only once.
func TestForgedHeartbeats(t *testing.T) {
	key := []byte("the key of the cluster")
	now := time.Unix(1000, 0)
	d, err := New(Config{Self: "h1", Listen: "127.0.0.1:0", Peers: map[string]Peer{"h2": {Addr: "127.0.0.1:9"}}, Cluster: "x", Key: key, Now: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	defer d.closeAll()
	heard := func() time.Time {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.table.Status()["h2"].LastHeard
	}
	beat := packet{Heartbeat: judge.Heartbeat{Sender: "h2", Incarnation: 5, Sequence: 7}}.marshal(clusterHash("x"))
	begin := heard()
	changed := seal(beat, key)
	changed[20]++
	for name, b := range map[string][]byte{"without a proof": beat, "with another key": seal(beat, []byte("a guess")), "changed": changed, "short": {1, 2}} {
		if d.heard(b); heard() != begin {
			t.Errorf("a heartbeat counts that is %s", name)
		}
	}
	now = now.Add(time.Second)
	if d.heard(seal(beat, key)); heard() != now {
		t.Error("a heartbeat does not count")
	}
	second := packet{Heartbeat: judge.Heartbeat{Sender: "h2", Incarnation: 5, Sequence: 8}}.marshal(clusterHash("x"))
	d.heard(seal(second, key))
	restarted := packet{Heartbeat: judge.Heartbeat{Sender: "h2", Incarnation: 6, Sequence: 1}}.marshal(clusterHash("x"))
	d.heard(seal(restarted, key))
	newest := packet{Heartbeat: judge.Heartbeat{Sender: "h2", Incarnation: 6, Sequence: 2}}.marshal(clusterHash("x"))
	d.heard(seal(newest, key))
	then := now
	for range 200 { // h2 is dead
		now = now.Add(10 * time.Millisecond)
		d.table.Tick(now)
	}
	if state := d.table.Status()["h2"].State; state != judge.Silent {
		t.Fatalf("h2 is %s", state)
	}
	for name, b := range map[string][]byte{"one that has come before": restarted, "one of an earlier process": second} {
		if d.heard(seal(b, key)); heard() != then {
			t.Errorf("a heartbeat counts again: %s", name)
		}
		if d.heardSecond(seal(b, key)); d.table.Status()["h2"].HostSeen.After(then) {
			t.Errorf("a heartbeat counts on the second path: %s", name)
		}
	}
}
