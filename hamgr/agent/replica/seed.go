package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/replica/seed"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// incomingSeed is a connection from a guest's backup host, which copies its replica's disks to this host, or the
// flattening of this host's own replica (flatten.go). Its goroutine owns the disks.
type incomingSeed struct {
	interrupt func()
	done      chan struct{} // closed after the disks
	left      atomic.Uint64 // the bytes that are left to flatten; at least 1 until that has ended
}

// receiveSeed serves a seed until its connection ends. The seed stays in disk_dir, where the next session finds it.
func (c *receiver) receiveSeed(peer string) {
	n, in := c.host.node, &incomingSeed{interrupt: func() { c.conn.Close() }, done: make(chan struct{})}
	err := c.writeSeed(peer, in)
	close(in.done)
	n.Log.Info("stopped receiving a seed", "domain", c.hello.Domain, "from", peer, "cause", err)
	seed.Refuse(n, c.conn, c.wire, err)
}

func (c *receiver) writeSeed(peer string, in *incomingSeed) error {
	host, h := c.host, c.hello
	if _, err := c.CatchUp(); err != nil {
		return err
	}

	err := host.call(host.ctx, h.Domain, releaseTimeout, func(s *slot) error {
		if s.replica != nil {
			return fmt.Errorf("%s is still busy with an earlier replica of %s", host.node.Name, h.Domain)
		}
		if err := seed.Admit(host.node, h, peer); err != nil {
			return err
		}
		s.endSeed()
		s.seed = in
		s.become(seeding, nil)
		return nil
	})
	if err != nil {
		return err
	}

	disks, _, err := host.openCopy(h)
	if disks != nil {
		defer disks.Close()
	}
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(host.ctx)
	defer cancel()
	if len(disks.Bases()) > 0 {
		host.prepareSeedOverBases(ctx, h, disks)
	}
	return seed.Receive(c.conn, c.wire, h, disks)
}

// surveyWait is how long a seed waits for the holes in its bases. Its sender discards each empty part of the disks.
const surveyWait = 10 * time.Second

// prepareSeedOverBases lets a seed compare its blocks with the bases of its overlays, for as long as ctx lasts.
func (h *Host) prepareSeedOverBases(ctx context.Context, hello wire.Hello, disks *storage.Disks) {
	surveyed := make(chan struct{})
	h.work.Go(func() {
		defer close(surveyed)
		h.surveyBases(ctx, hello, disks)
	})
	disks.TakeFrom(h.withBases(ctx, hello, disks.Bases(), nil))

	select {
	case <-surveyed:
	case <-time.After(surveyWait):
	}
}

// endSeed interrupts the slot's seed, if it has one, and returns when its disks are closed.
func (s *slot) endSeed() {
	if s.seed != nil {
		s.seed.interrupt()
		<-s.seed.done
		s.seed = nil
		s.become(empty, nil)
	}
}
