package agent

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

// leasedAgent returns the agent of host h2, which renews the lease of its guest web1. wantAlive fails the test unless
// that lease is renewed, and the watchdog's check returns.
func leasedAgent(t *testing.T) (a *Agent, s core.State, wantAlive func()) {
	var renewals atomic.Int64
	a = New(node.New(node.Config{
		Name: "h2", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
		Lease: func(core.State) time.Time {
			renewals.Add(1)
			return time.Now().Add(time.Second)
		},
	}, noCluster{}))
	libvirt, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { libvirt.Close() })
	ctx, cancel := context.WithCancel(t.Context())
	a.ctx, a.node.Libvirt = ctx, libvirt
	t.Cleanup(func() { cancel(); a.work.Wait() })
	s = core.State{Index: 9, Protections: map[string]core.Protection{"web1": {
		Order: core.Order{Domain: "web1", UUID: "u2", Mode: core.Checkpoint},
		Owner: core.Owner{Primary: "h2", Backup: "h3", Phase: core.Protected, Generation: 1},
	}}}
	a.newJob(s, s.Protections["web1"], false)
	a.work.Go(func() { a.extendLeases(ctx) })
	return a, s, func() {
		t.Helper()
		before := renewals.Load()
		check.Until(t, "web1's lease is renewed", func() bool { return renewals.Load() > before+1 })
		responded := make(chan struct{})
		go func() { a.Responds(); close(responded) }()
		check.Receive(t, responded, "the watchdog's check returns")
	}
}

// A FIFO in place of the replica's metadata stands for a device that does not respond.
func TestStalledReplicaDoesNotStopOtherLeases(t *testing.T) {
	a, s, wantAlive := leasedAgent(t)
	s.Protections["db1"] = core.Protection{
		Order: core.Order{Domain: "db1", UUID: "u1", Mode: core.ModeRestart, Disks: true},
		Owner: core.Owner{Primary: "h2", Phase: core.Recovering, Generation: 2},
	}
	dir := a.node.Disks().CopyDir(diskstore.Guest{Name: "db1", UUID: "u1"}, 1)
	mark := filepath.Join(dir, "replica")
	check.Must(t, os.MkdirAll(dir, 0o700))
	check.Must(t, unix.Mkfifo(mark, 0o600))

	reconciled := make(chan struct{})
	go func() { a.reconcile(s, false); close(reconciled) }()
	var fifo *os.File // The reader blocks for as long as this is open.
	check.Until(t, "the replica is being read", func() bool {
		fifo, _ = os.OpenFile(mark, os.O_WRONLY|unix.O_NONBLOCK, 0)
		return fifo != nil
	})
	defer fifo.Close()
	wantAlive()
	check.Receive(t, reconciled, "the agent can follow the next state")
	if a.job("db1") != nil {
		t.Error("got a job that would report db1 as lost, want none while its replica is being read")
	}

	check.Must(t, os.RemoveAll(dir))
	fifo.Close()
	check.Receive(t, a.replicas.Changed(), "the agent is told that the replica is unusable")
	if a.replicas.TakeOver(s.Protections["db1"]) {
		t.Error("got a restore from an unusable replica, want none")
	}
}

func TestLeasesAreRenewedWithoutTheAgentsLock(t *testing.T) {
	a, _, _ := leasedAgent(t)
	a.mu.Lock()
	defer a.mu.Unlock()
	listed := make(chan int, 1)
	go func() { listed <- len(a.jobs()) }()
	if got := check.Receive(t, listed, "the jobs are listed"); got != 1 {
		t.Errorf("got %d jobs, want 1", got)
	}
}
