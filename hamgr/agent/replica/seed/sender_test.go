package seed

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/syncbudget"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

const mib = 1 << 20

// site has the replica of g1 on h2, the host h3 that receives its seed, and their managers.
type site struct {
	*clustertest.Cluster
	t       *testing.T
	hello   wire.Hello
	replica *storage.Disks
	epoch   uint64
	random  *rand.ChaCha8
	sender  *Sender
	h3      *node.Node

	received atomic.Int64                // the bytes that h3 has read
	onRead   atomic.Pointer[func() bool] // called after each read; false breaks the connection
}

// newSite returns a site whose replica has 24 MiB of data. dir is the disk_dir of h3.
func newSite(t *testing.T, dir string) *site {
	s := &site{Cluster: clustertest.New(t, "h1"), t: t, random: rand.NewChaCha8([32]byte{})}
	s.hello = wire.Hello{
		Domain: "g1", UUID: "u", Primary: "h1", Generation: 1, Session: "a",
		Disks: []wire.Disk{{Target: "vda", Size: 32*mib + 512}},
	}
	authority, err := identity.NewAuthority("test")
	check.Must(t, err)
	host := func(name, addr, dir string) *node.Node {
		id, err := authority.Identity(name, netip.MustParseAddr(addr))
		check.Must(t, err)
		s.Register(name, addr)
		return node.New(node.Config{
			Name: name, DiskDir: dir, RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
			Endpoint: &transport.Endpoint{Addr: addr, Port: 20000 + os.Getpid()%10000, Identity: id},
		}, s)
	}
	h2 := host("h2", "127.0.24.2", t.TempDir())
	s.h3 = host("h3", "127.0.24.3", dir)
	s.Protect(core.Order{Domain: "g1", UUID: "u", Disks: true}, "h1", "h2")
	s.replica, err = storage.CreateDisksIn(h2.DiskDir, "a", s.hello.Disks, nil)
	check.Must(t, err)

	for i := range uint64(24) {
		s.commit(i*mib, s.noise(mib))
	}
	ln, err := s.h3.Endpoint.Listen(transport.Checkpoint)
	check.Must(t, err)
	s.sender = NewSender(h2, s.hello, s.replica, h2.Log)
	var running sync.WaitGroup
	running.Go(func() { s.serve(ln) })
	running.Go(func() { s.sender.Run(t.Context()) })
	t.Cleanup(func() {
		ln.Close()
		running.Wait()
		s.replica.Close()
	})
	return s
}

func (s *site) noise(n int) []byte {
	b := make([]byte, n)
	s.random.Read(b)
	return b
}

// commit writes data to the replica, or discards 1 MiB if that is nil.
func (s *site) commit(offset uint64, data []byte) {
	s.t.Helper()
	w := wire.DiskWrite{Offset: offset, Length: mib}
	if data != nil {
		w.Length, w.Data = uint64(len(data)), data
	}
	near, far := check.Pipe()
	defer near.Close()
	go wire.NewSender(far).Disk(s.t.Context(), 0, []wire.DiskWrite{w})
	f, err := wire.NewReceiver(near).Next()
	s.epoch++
	check.Must(s.t, errors.Join(err, s.replica.Add(s.epoch, f.Payload)))
	s.replica.Expect(s.epoch, 1)
	check.Must(s.t, s.replica.Commit(s.epoch))
}

type watchedConn struct {
	net.Conn
	*site
}

func (c watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	if f := c.onRead.Load(); f != nil && !(*f)() {
		c.Close()
		return 0, net.ErrClosed
	}
	return n, err
}

// serve is h3. It takes one connection at a time.
func (s *site) serve(ln net.Listener) {
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}

		r := wire.NewReceiver(watchedConn{conn, s})
		h, err := r.Hello()
		if err == nil {
			err = Admit(s.h3, h, transport.PeerOf(conn))
		}

		var disks *storage.Disks
		if err == nil {
			disks, err = s.open(h)
		}
		if err == nil {
			err = Receive(conn, r, h, disks)
			disks.Close()
		}
		Refuse(s.h3, conn, r, err)
		conn.Close()
	}
}

// open continues or creates the seed, as package replica does.
func (s *site) open(h wire.Hello) (*storage.Disks, error) {
	disks, err := storage.ContinueDisks(s.dir(), s.dir(), h.Session, h.Disks)
	if err != nil {
		if disks, err = storage.CreateDisksIn(s.dir(), h.Session, h.Disks, nil); err != nil {
			return nil, err
		}
	}
	disks.KeepUnfinished()
	claim := storage.NewClaim(storage.PrioritySeed, nil)
	if disks.Use(claim); len(claim.Promise(s.dir(), h.Disks, nil)) > 0 {
		return nil, errors.Join(syscall.ENOSPC, disks.Close())
	}
	return disks, nil
}

// after calls f once, when h3 has read that many more bytes.
func (s *site) after(bytes int64, f func() (continues bool)) {
	limit := s.received.Load() + bytes
	s.onRead.Store(new(func() bool {
		return s.received.Load() < limit || s.onRead.Swap(nil) == nil || f()
	}))
}

func (s *site) request(kind core.Kind) {
	s.t.Helper()
	check.Must(s.t, s.Propose(s.t.Context(), core.Command{Kind: kind, Domain: "g1", Generation: 1, Backup: "h3"}))
	s.sender.changed <- struct{}{}
}

func (s *site) seed() core.SeedState { return s.State().Protections["g1"].Seed }

func (s *site) dir() string { return s.h3.Disks().CopyDir(diskstore.Guest{Name: "g1", UUID: "u"}, 1) }

func (s *site) awaitProblem(text string) {
	s.t.Helper()
	check.Until(s.t, "the problem "+text, func() bool { return strings.Contains(s.seed().Problem, text) })
	if s.seed().Ready {
		s.t.Error("a seed with a problem counts as ready")
	}
}

func (s *site) awaitReady() {
	s.t.Helper()
	check.Until(s.t, "the seed is ready", func() bool { return s.seed().Ready })
}

// wantHandover ends the seed as a planned move does, and compares it with the replica.
func (s *site) wantHandover() {
	s.t.Helper()
	s.awaitReady()
	s.commit(32*mib, s.noise(512))
	check.Must(s.t, s.replica.Freeze(2))
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	s.sender.Finish(ctx)
	s.wantEqual()
}

func (s *site) wantEqual() {
	s.t.Helper()
	if info := storage.Inspect(s.dir()); info.Commit != wire.HandoverOf("a") || info.State != storage.Inconsistent {
		s.t.Fatalf("got a seed that is %s at %v, want an unbootable one at the handover", info.State, info.Commit)
	}
	want, err := os.ReadFile(s.replica.Path(0))
	check.Must(s.t, err)
	got, err := os.ReadFile(filepath.Join(s.dir(), "vda.raw"))
	check.Must(s.t, err)
	if !bytes.Equal(got, want) {
		s.t.Error("the seed differs from the replica")
	}
}

func TestSeedFollowsCommits(t *testing.T) {
	s := newSite(t, t.TempDir())
	s.request(core.Seed)
	s.awaitReady()
	s.commit(mib, nil)
	s.commit(30*mib+512, s.noise(8192))
	check.Until(t, "the seed has the commits", func() bool { return storage.Inspect(s.dir()).Commit.Epoch == s.epoch })
	if s.sender.Progress() == nil {
		t.Error("a running seed reports no progress")
	}
	s.wantHandover()
}

func TestInterruptedSeedIsResumed(t *testing.T) {
	s := newSite(t, t.TempDir())
	s.after(16*mib, func() bool { return false })
	s.request(core.Seed)
	s.awaitReady()

	// The writes while a complete seed is disconnected are found by their checksums.
	s.request(core.SeedCancelled)
	check.Until(t, "the seed has ended", func() bool { return s.sender.Progress() == nil })
	s.commit(0, nil)
	s.commit(2*mib+4096, s.noise(4096))
	s.request(core.Seed)
	s.wantHandover()
	if got := s.received.Load(); got > 27*mib {
		t.Errorf("got %d MiB for 24 MiB of data, want at most 27", got/mib)
	}
}

// The first pass has sent the first block when the guest writes to it and is frozen. Only a later pass is the last one.
func TestPassThatBeganBeforeTheFreezeIsNotTheLast(t *testing.T) {
	s, frozen := newSite(t, t.TempDir()), make(chan *job, 1)
	s.after(2*mib, func() bool {
		s.commit(0, s.noise(512))
		j := s.sender.job.Load()
		close(j.finish)
		frozen <- j
		return true
	})
	s.request(core.Seed)
	check.Receive(t, check.Receive(t, frozen, "the freeze").done, "the last pass")
	s.wantEqual()
}

func TestFinishDoesNotWaitForAStalledHost(t *testing.T) {
	s, stalled := newSite(t, t.TempDir()), make(chan struct{})
	s.request(core.Seed)
	s.awaitReady()
	s.after(1, func() bool {
		close(stalled)
		<-t.Context().Done()
		return false
	})
	check.Receive(t, stalled, "the stall")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	s.sender.Finish(ctx)
	if got := storage.Inspect(s.dir()).Commit; got.IsHandover() {
		t.Errorf("got %v for a seed that lacks its last pass, want no handover", got)
	}
}

func TestSeedOnFailingDisk(t *testing.T) {
	fill := func(dir string) error { return os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 40*mib), 0o600) }
	t.Run("full from the start", func(t *testing.T) {
		s := newSite(t, volume.ForTest(t, 64*mib).Dir())
		check.Must(t, fill(s.h3.DiskDir))
		s.request(core.Seed)
		s.awaitProblem("h3 does not have enough free space")
		if got := s.received.Load(); got > mib {
			t.Errorf("got %d bytes on a host without space, want at most 1 MiB", got)
		}
		check.Must(t, os.Remove(filepath.Join(s.h3.DiskDir, "filler")))
		s.wantHandover()
	})

	t.Run("full later", func(t *testing.T) {
		s := newSite(t, volume.ForTest(t, 64*mib).Dir())
		s.after(2*mib, func() bool { return fill(s.h3.DiskDir) == nil })
		s.request(core.Seed)
		s.awaitProblem("h3 does not have enough free space")
		check.Must(t, os.Remove(filepath.Join(s.h3.DiskDir, "filler")))
		s.wantHandover()
	})

	t.Run("I/O error", func(t *testing.T) {
		v := volume.ForTest(t, 64*mib)
		s := newSite(t, v.Dir())
		s.request(core.Seed)
		s.awaitReady()
		check.Must(t, v.FailIO())
		s.commit(0, s.noise(mib))
		check.Until(t, "the seed has failed", func() bool { return s.seed().Problem != "" && !s.seed().Ready })
		check.Must(t, s.replica.Check())
	})
}

func TestFinishSkipsASeedThatIsNotReady(t *testing.T) {
	s := new(Sender)
	s.Finish(t.Context())
	s.Committed(time.Second, mib) // Without a seed, the node is not needed.
	for _, state := range []*core.SeedState{nil, {Problem: tooSlow}} {
		j := &job{finish: make(chan struct{}), done: make(chan struct{})}
		close(j.done)
		j.state.Store(state)
		s.job.Store(j)
		if s.Finish(t.Context()); wait.IsClosed(j.finish) {
			t.Errorf("got a last pass for a seed in the state %+v, want none", state)
		}
	}
}

func TestCommitsAreMeasuredDuringASeed(t *testing.T) {
	s := &Sender{node: &node.Node{}}
	s.node.SyncBudget = syncbudget.New(mib)
	s.job.Store(new(job))
	if s.Committed(time.Second, mib); s.baseline == (syncbudget.Baseline{}) {
		t.Error("got no report of the commit to the budget, want one")
	}
}

func TestKnownStateIsNotReportedAgain(t *testing.T) {
	managers := &clustertest.Stub{}
	s, j := &Sender{node: node.New(node.Config{RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)},
		managers)}, new(job)
	s.job.Store(j)
	j.state.Store(&core.SeedState{Ready: true})
	s.report(t.Context(), core.SeedState{Host: "h3", Ready: true})
	if s.report(t.Context(), core.SeedState{Host: "h3"}); len(managers.Proposed()) != 1 {
		t.Errorf("got %d proposals, want 1", len(managers.Proposed()))
	}
}

func TestFailedStorageIsNotSeeded(t *testing.T) {
	s := newSite(t, t.TempDir())
	s.sender.node.Storage.NoteFailure(s.sender.disks.Path(0), "worn out")
	s.request(core.Seed)
	s.awaitProblem("worn out")
	if got := s.received.Load(); got > 0 {
		t.Errorf("got %d bytes from failed storage, want none", got)
	}
}

func TestSeedEndsWhenItsSourceFails(t *testing.T) {
	s := newSite(t, t.TempDir())
	s.request(core.Seed)
	s.awaitReady()
	s.sender.node.Storage.NoteFailure(s.sender.disks.Path(0), "worn out")
	s.awaitProblem("worn out")
}
