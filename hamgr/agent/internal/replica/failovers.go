package replica

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/internal/durable"
)

// failoversKept is the number of records in the failover history.
const failoversKept = 200

// failoverHistory is a file with the latest failovers to this host, oldest first. Operators may ask for them days
// later, when the managers have dropped the events and this host has rebooted.
type failoverHistory struct {
	durable.Record[[]apiv1.Failover]
	mu sync.Mutex
}

// add stores a record, and replaces an earlier one of the same failover. It overwrites a damaged file, but fails if the
// file cannot be read.
func (s *failoverHistory) add(f apiv1.Failover) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, _, err := s.Load()
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return err
	}
	same := func(o apiv1.Failover) bool { return o.Domain == f.Domain && o.Generation == f.Generation }
	list = append(slices.DeleteFunc(list, same), f)
	return s.Store(list[max(0, len(list)-failoversKept):])
}

// Failovers returns the recorded failovers of a guest to this host.
func (h *Host) Failovers(domain string) ([]apiv1.Failover, error) {
	list, _, err := h.history.Load()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list, func(f apiv1.Failover) bool { return f.Domain != domain }), nil
}

// record stores the failover of a guest that now runs here, and adds its first reply to a client when that is sent. The
// steps before this host received the command come from the managers' events.
func (x *restore) record(received time.Time, c core.Command) {
	f := apiv1.Failover{Domain: c.Domain, Generation: c.Generation, To: x.node.Name}
	for _, known := range apiv1.Failovers(x.node.Cluster.State().Events, c.Domain) {
		if known.Generation == c.Generation {
			f = known
		}
	}

	f.Result = c.Cause
	f.Add(apiv1.Received, received)
	f.Add(apiv1.Loaded, x.loaded)
	f.Add(apiv1.Running, c.Time)
	f.Add(apiv1.Delivered, x.delivered)
	err := x.host.history.add(f)
	ctx, stop := context.WithTimeout(x.host.ctx, replyLimit)
	defer stop()

	if at := x.replies.First(ctx); !at.IsZero() {
		f.Add(apiv1.Replied, at)
		err = x.host.history.add(f)
	}
	if err != nil {
		x.log.Warn("failed to save the failover record for hamgr trace", "err", err)
	}
}

// watchReplies starts to listen for the guest's first reply, unless that was done before the guest resumed.
func (x *restore) watchReplies() {
	if len(x.replies) > 0 {
		return
	}
	var err error
	if x.replies, err = hostnet.WatchReplies(x.nics); err != nil {
		x.log.Warn("failed to record the guest's first reply for hamgr trace", "err", err)
	}
}

// replyLimit limits the wait for the first reply. It is long because the guest may have to boot.
const replyLimit = 5 * time.Minute
