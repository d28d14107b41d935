package cluster

import (
	"testing"
)

func TestLeaderWithAHungLogIsReplaced(t *testing.T) {
	l := newLab(t, nil)
	l.start("h1", "h2", "h3")
	l.register("h1", "h2", "h3")
	_, old := l.leader()
	log := old.store.wal
	_ = log.writes.During(func() error {
		l.until("the leader is deposed", func() bool {
			write, _ := log.writes.Calls()
			log.hung.Store(write)
			return !old.IsLeader()
		})
		return nil
	})
	l.protect("g1", "h1", "h2")
	l.settled()
}
