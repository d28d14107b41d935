package cluster

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// holdLog makes all writes to a log wait until thaw is called. After notice, the log counts as stalled.
func holdLog(t *testing.T, log *watchedLog) (notice, thaw func()) {
	ctx, cancel := context.WithCancel(t.Context())
	begun := make(chan uint64, 1)
	var writer sync.WaitGroup
	writer.Go(func() {
		_ = log.write(func() error {
			write, _ := log.writes.Calls()
			begun <- write
			<-ctx.Done()
			return nil
		})
	})
	write := check.Receive(t, begun, "the write")
	return func() { log.hung.Store(write) }, func() { cancel(); writer.Wait() }
}

func TestClusterOutlivesStalledLogs(t *testing.T) {
	for name, choose := range map[string]func(leader string) []string{
		"the leader": func(leader string) []string { return []string{leader} },
		"a follower": func(leader string) []string { return othersThan(leader)[:1] },
		"all nodes":  func(string) []string { return othersThan("") },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, nil)
			l.start("h1", "h2", "h3")
			l.register("h1", "h2", "h3")
			l.settled()
			first, leader := l.leader()
			stalled := choose(first)
			var notices, thaws []func()
			for _, node := range stalled {
				notice, thaw := holdLog(t, l.hosts[node].store.wal)
				notices, thaws = append(notices, notice), append(thaws, thaw)
			}
			leader.raft.Barrier(time.Second) // This entry is written late.
			l.until("the write is slow", l.hosts[stalled[0]].mustBorrow)
			for _, notice := range notices {
				notice()
			}

			if len(stalled) == 1 {
				l.until("another node leads", func() bool { return !l.hosts[stalled[0]].IsLeader() })
				l.protect("g1", "h1", "h2")
				l.sees(stalled[0], "a decision during the stall", has("g1", core.Syncing, 1))
			}
			for _, thaw := range thaws {
				thaw()
			}
			l.protect("g2", "h1", "h2")
			want := describe(l.settled())
			for node, c := range l.hosts {
				l.until(node+" has stored everything", func() bool {
					return !c.mustBorrow() && describe(*c.machine.logged.Load()) == want
				})
			}
		})
	}
}

func TestRequestDoesNotWaitForAStalledLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &peers{log: new(watchedLog)}
		notice, thaw := holdLog(t, p.log)
		defer thaw()
		time.AfterFunc(time.Second, notice)
		response := make(chan raft.RPCResponse, 1)
		p.deliver(raft.RPC{RespChan: response}, nil)
		wantError(t, "the response", check.Receive(t, response, "the response").Error, errLogHangs)
	})
}
