package alarm

import (
	"cmp"
	"context"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// quorumAfter is how long a node must be without a leader before it raises an alarm. It is much longer than an
// election or a restart of hamgr takes.
const quorumAfter = 30 * time.Second

// watchQuorum raises an alarm while this node has no leader. Without a leader the nodes cannot agree on a sender, so
// each node sends its own alarm.
func (a *Alarms) watchQuorum(ctx context.Context) {
	group := a.newSenderGroup()
	defer group.stop()
	for _, s := range group.senders {
		s.lasting = a.quorumAlarms
	}

	group.start(ctx)
	var w quorumWatch
	for wait.Sleep(ctx, a.pollInterval) == nil {
		if group.update(a.quorumAlarms, func() {}) {
			group.start(ctx)
		}
		n, changed := w.step(a.config.Node, a.QuorumLost(), time.Now(), a.quorumAfter)
		a.quorum.Store(w.active)
		if !changed {
			continue
		}
		if n.Stage == Begins {
			a.log.Error("quorum lost: no failover is possible", "reason", n.Cause)
		}
		for _, s := range group.senders {
			s.add(n)
		}
	}
}

// quorumWatch tracks the quorum alarm of one node.
type quorumWatch struct {
	lostAt time.Time // zero while there is a leader
	active *Notice   // nil while no alarm is raised
}

// step takes the reason why there is no leader, or "" if there is one. It returns a notice when the alarm is raised or
// resolved.
func (w *quorumWatch) step(node, reason string, now time.Time, after time.Duration) (n Notice, changed bool) {
	if reason == "" {
		active := w.active
		*w = quorumWatch{}
		if active == nil {
			return Notice{}, false
		}
		n = *active
		n.Stage, n.Time, n.Cause = Ends, now.UTC(), ""
		return n, true
	}
	w.lostAt = cmp.Or(w.lostAt, now)
	if w.active != nil || now.Sub(w.lostAt) < after {
		return Notice{}, false
	}
	n = Notice{Type: Quorum, Stage: Begins, Time: w.lostAt.UTC(), Host: node, Cause: reason}.identified()
	w.active = &n
	return n, true
}

func (a *Alarms) quorumAlarms() []Notice {
	if n := a.quorum.Load(); n != nil {
		return []Notice{*n}
	}
	return nil
}
