package lead

import (
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// commitSpreadTime is how long Raft may take to tell the followers that its last entry is committed.
	commitSpreadTime = 150 * time.Millisecond
	// resignTimeout limits Resign.
	resignTimeout = time.Second
	// successorTimeout limits AwaitSuccessor. It allows for the replacement of all managers, one after the other.
	successorTimeout = 10 * time.Second
)

// Departure is a node whose daemon is about to stop. Resign and AwaitSuccessor are its last steps as a manager.
type Departure interface {
	IsLeader() bool
	State() core.State // empty until the daemon has registered
	View() core.View
	Peers() map[string]detector.PeerStatus

	// Within runs step. Its calls to Sleep and HandOver fail once the limit has passed.
	Within(limit time.Duration, step func() error) error
	Sleep(time.Duration) error
	// HandOver transfers the leadership, and returns when this node no longer leads.
	HandOver(to string) error
}

// Resign passes the leadership to a healthy manager that stays, if this node leads and there is one.
func Resign(d Departure) error {
	if !d.IsLeader() {
		return nil
	}
	return d.Within(resignTimeout, func() error {
		if err := d.Sleep(commitSpreadTime); err != nil { // There may be no successor to tell the followers.
			return err
		}
		s, self, peers := d.State(), d.View().Self, d.Peers()
		for _, name := range s.Voters() {
			stays := name != self && !s.Nodes[name].Restarting && !s.Nodes[name].Leaving
			if stays && peers[name].State == detector.Alive && s.StoresLog(name) {
				return d.HandOver(name)
			}
		}
		return nil
	})
}

// AwaitSuccessor waits while this host is drained or shutting down, and the leader is replacing such managers.
func AwaitSuccessor(d Departure) error {
	return d.Within(successorTimeout, func() error {
		for {
			// This comes first, because the host's own drain may just have been committed.
			if err := d.Sleep(commitSpreadTime); err != nil {
				return err
			}
			if !core.AwaitsVoteChange(d.State(), d.View()) {
				return nil
			}
		}
	})
}
