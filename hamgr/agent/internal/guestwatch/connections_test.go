package guestwatch

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/tickle"
	"github.com/hamgr/hamgr/internal/wait"
)

// slowState is a cluster whose state takes a moment to read. It counts the reads that begin at a shared wake-up.
type slowState struct {
	node.Cluster
	suspended atomic.Bool
	onTick    atomic.Int32
}

func (c *slowState) State() core.State {
	if wait.UntilTick(connectionsInterval) == connectionsInterval {
		c.onTick.Add(1)
	}
	time.Sleep(time.Millisecond)
	p := core.Protection{Owner: core.Owner{Primary: "h1", Phase: core.Solo}}
	p.Suspended = c.suspended.Load()
	return core.State{Protections: map[string]core.Protection{"g1": p}}
}

// A client would ignore a tickle that follows the previous one too soon, as it may at the next shared wake-up.
func TestOnlyRoundsWithoutTicklesShareTheirWakeUps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &slowState{}
		n := &node.Node{Config: node.Config{Name: "h1", DataDir: t.TempDir()}, Cluster: cluster}
		n.PutConnections("u1", []apiv1.Connection{{}})
		c := NewConnections(n, "g1", "u1", slog.New(slog.DiscardHandler))
		c.ports = map[string]*tickle.Port{}
		c.Booted()
		var running sync.WaitGroup
		running.Go(func() { c.Run(t.Context()) })
		t.Cleanup(running.Wait)

		time.Sleep(10 * connectionsInterval)
		if got := cluster.onTick.Swap(0); got != 1 {
			t.Errorf("%d of ten rounds with tickles began at a shared wake-up, want only the first", got)
		}
		cluster.suspended.Store(true)
		time.Sleep(10 * connectionsInterval)
		if got := cluster.onTick.Load(); got < 8 {
			t.Errorf("%d of ten idle rounds began at a shared wake-up, want all after the first", got)
		}
	})
}
