package replication

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/agent/primary/guestwatch"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// fakeCluster accepts every command after a delay.
type fakeCluster struct {
	node.Cluster
	policy   core.Protection
	owner    bool // the result of ConfirmOwner
	delay    time.Duration
	reported []core.Kind
}

func (c *fakeCluster) State() core.State { return core.State{} }

type fakeManagers struct{ *fakeCluster }

func (c fakeManagers) Policy() (*core.Protection, <-chan struct{}) { return &c.policy, nil }
func (c fakeManagers) ConfirmOwner(context.Context) bool           { return c.owner }
func (c fakeManagers) Propose(core.Command) error                  { return nil }

func (c fakeManagers) Report(cmd core.Command, done func()) {
	c.reported = append(c.reported, cmd.Kind)
	if c.delay > 0 {
		time.AfterFunc(c.delay, done)
	} else if done != nil {
		done()
	}
}

// fakeOutput is a buffer that misses the deadline of some releases.
type fakeOutput struct {
	Output
	open     bool
	waiting  bool // the guest has sent something
	late     int
	onLate   func()
	released int
}

func (o *fakeOutput) Held() bool { return !o.open }

func (o *fakeOutput) AwaitOutput(context.Context, time.Time) (bool, error) { return o.waiting, nil }

func (o *fakeOutput) ReleaseUntil(time.Time) error {
	if o.late == 0 {
		o.released++
		return nil
	}
	o.late--
	if o.onLate != nil {
		o.onLate()
	}
	return bufferqdisc.ErrLate
}

// fakeSource delivers checkpoints of random pages.
type fakeSource struct {
	libvirtDown bool

	source
	bytes  uint64
	takes  time.Duration // the length of a checkpoint
	err    error         // ends a checkpoint after its pages
	runs   chan struct{} // if set, a resumed guest runs only once it is closed
	paused bool
}

func (*fakeSource) SetQuiet(bool) {}

func (q *fakeSource) WaitRequest(context.Context) error {
	if q.runs != nil {
		<-q.runs
	}
	return nil
}

func (q *fakeSource) Resume() error {
	q.paused = false
	return nil
}

func (q *fakeSource) Disarm(context.Context) error {
	if q.libvirtDown {
		return errors.New("libvirt is down")
	}
	return q.Resume()
}

func (q *fakeSource) Checkpoint(ctx context.Context, c *wire.Checkpoint, stopped, saved func() error) error {
	q.paused = true
	err := errors.Join(wait.Sleep(ctx, q.takes), stopped())
	page := make([]byte, wire.PageSize)
	for at := uint64(0); at < q.bytes; at += wire.PageSize {
		rand.Read(page)
		c.Add(0, at, page)
	}
	c.SetDeviceState([]byte("devices"))
	return errors.Join(err, saved(), q.err)
}

// fixture is a connected session of a guest without disks.
type fixture struct {
	*Session
	cluster     *fakeCluster
	output      *fakeOutput
	source      *fakeSource
	backup      net.Conn     // the backup host's end
	checkpoints *checkpoints // nil in restart mode
	writes      *diskWrites  // nil in the other modes
	epochs      uint64
}

func newFixture(t *testing.T, m core.Mode) *fixture {
	o := core.Protection{
		Order: core.Order{Domain: "g1", Mode: m},
		Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 1, Phase: core.Protected},
	}
	f := &fixture{cluster: &fakeCluster{policy: o, owner: true}, output: &fakeOutput{}, source: &fakeSource{}}
	log := slog.New(slog.DiscardHandler)
	n := node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: log}, f.cluster)
	n.Host = func(core.Node) hosts.Host { return hoststest.Local() }
	f.Session = NewSession(t.Context(), Guest{
		Node: n, Log: log, Cluster: fakeManagers{f.cluster}, Output: f.output, QEMU: NewQEMU(nil, "g1", log, false),
		Disks: diskmirror.NewTracker(n, "g1", log), Events: guestwatch.NewEventLog(), Stats: NewStats(),
		Changes:     NewChanges(),
		Frozen:      func() string { return "" },
		Unreachable: func() string { return "" }, BackupNetwork: func(string) string { return "" },
	}, o)
	f.link.conn, f.backup = net.Pipe()
	f.link.sender = wire.NewSender(f.link.conn)
	f.link.conn, _ = tcpPair(t) // The data needs a pipe for simulated time, but ClosedByPeer needs a socket.
	f.assemble("", nil)
	f.writes, _ = f.mode.(*diskWrites)
	if f.checkpoints, _ = f.mode.(*checkpoints); f.checkpoints != nil {
		f.checkpoints.source = f.source
	}
	t.Cleanup(f.Close)
	return f
}

// useTestDriver connects the host to libvirt's test driver, which does not have the guest.
func (f *fixture) useTestDriver(t *testing.T) *virt.Host {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { host.Close() })
	host.Images.Own = t.TempDir()
	f.link.node.Libvirt = host
	return host
}

// serve commits every epoch that arrives over a link of rate bytes per second, and counts the commits.
func (f *fixture) serve(rate int, commitTime time.Duration) *atomic.Int32 {
	var commits atomic.Int32
	f.link.workers.Go(func() {
		for r := wire.NewReceiver(slowConn{f.backup, rate}); ; {
			frame, err := r.Next()
			if err != nil {
				return
			}
			if frame.Type == wire.TypeEnd && wait.Sleep(f.link.ctx, commitTime) == nil {
				commits.Add(1)
				_ = r.Commit(wire.Committed{Epoch: frame.Epoch})
			}
		}
	})
	return &commits
}

type slowConn struct {
	net.Conn
	rate int
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	<-time.After(time.Duration(n) * time.Second / time.Duration(c.rate))
	return n, err
}

// epoch ends an epoch in which the guest has run for 10 ms, with the calls that package protocol makes.
func (f *fixture) epoch() error {
	if f.checkpoints != nil {
		f.checkpoints.resumed = time.Now().Add(-10 * time.Millisecond)
	}
	return f.endEpoch()
}

// endEpoch makes the calls that follow Run.
func (f *fixture) endEpoch() error {
	f.epochs++
	e := &protocol.Epoch{Number: f.epochs, Order: f.cluster.policy}
	f.Stopping(e)
	err := f.Capture(e, func() error { return f.Stopped(e) })
	f.Resumed(e)
	for _, step := range []func(*protocol.Epoch) error{f.Commit, f.Release, f.Committed} {
		if err == nil {
			err = step(e)
		}
	}
	return err
}

func tcpPair(t *testing.T) (here, there net.Conn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check.Must(t, err)
	defer listener.Close()
	here, err = net.Dial("tcp", listener.Addr().String())
	check.Must(t, err)
	t.Cleanup(func() { here.Close() })
	there, err = listener.Accept()
	check.Must(t, err)
	t.Cleanup(func() { there.Close() })
	return here, there
}
