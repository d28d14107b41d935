package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/agent/replica/seed"
	"github.com/hamgr/hamgr/hamgr/agent/trace"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// receiver is one connection from a primary, and implements protocol.Receiver. It borrows a replica from the guest's
// slot, and commits checkpoints to it. Only the connection's goroutine calls its methods.
type receiver struct {
	host     *Host
	conn     net.Conn
	wire     *wire.Receiver
	hello    wire.Hello
	admitted uint64   // the index of the state that CatchUp returned
	replica  *replica // nil until Prepare has borrowed it

	firstPages firstPages

	staging       bool   // the first copy is over, so pages are staged instead of written directly
	records       uint64 // the number of page records in the checkpoint that has arrived
	staged        uint64 // the bytes that have arrived since the last commit
	stagedDisk    uint64 // the part of them that are disk writes, and wait for the next commit
	warnedOfDrops bool
}

// run receives checkpoints until the connection ends. The replica stays in its slot afterwards.
func (c *receiver) run() {
	refused, err := protocol.Receive(c.host.node.Name, idOf(c.hello), c)
	_ = c.firstPages.wait() // Without a checkpoint, those pages are of no use.
	r := c.replica
	if r == nil {
		c.refuse(refused, err)
		return
	}
	defer r.users.Done()
	defer r.disconnect()
	r.announceFailure()
	c.refuseIfShed()
	r.log.Info("checkpoints stopped", "generation", c.hello.Generation, "cause", err)
	c.restoreAnyway(err)
}

// Receive stages frames until an epoch is complete.
func (c *receiver) Receive() (epoch uint64, err error) {
	for {
		c.boundSilence()
		f, err := c.wire.Next()
		if errors.Is(err, io.EOF) {
			return 0, errors.New("the primary host closed the connection")
		}
		if err != nil {
			return 0, err
		}

		c.staged += uint64(len(f.Payload))
		switch f.Type {
		case wire.TypeDisk:
			err = c.stageDisk(f)
		case wire.TypeSums:
			err = seed.AnswerSums(c.wire, c.replica.disks, f.Sums)
		case wire.TypeEnd:
			c.staging, c.records = true, f.Count
			c.replica.disks.Expect(f.Epoch, f.DiskWrites)
			return f.Epoch, nil
		default:
			err = c.takeMemory(f)
		}

		if (f.Type == wire.TypeDisk || f.Type == wire.TypeSums) && errors.Is(err, unix.ENOSPC) {
			c.reportFullDisk()
		}
		if f.Type == wire.TypeLayout && err != nil {
			c.reportRefusal(err)
		}
		if errors.Is(err, storage.ErrTooLarge) {
			c.refuseTooLarge()
		}
		if err != nil {
			return 0, err
		}
	}
}

// reportRefusal tells the managers why this host cannot hold the guest's memory. The primary reads no answer during the
// first copy, so it would only report a closed connection.
func (c *receiver) reportRefusal(why error) {
	r := c.replica
	ctx, cancel := context.WithTimeout(r.stream, reportHeadStart)
	defer cancel()
	if r.memory.Load() == nil && ctx.Err() == nil {
		r.giveUp(ctx, fmt.Sprintf("backup host %s: %v", r.node.Name, why))
	}
}

// reportFullDisk tells the managers before the first commit, because the primary reads no answers until then. Later it
// tells the primary, because the replica is valid until the primary gives it up.
func (c *receiver) reportFullDisk() {
	r := c.replica
	cause := r.node.Name + " has no space left for the replica's disks"
	if _, err := r.disks.Committed(); errors.Is(err, storage.ErrEmpty) {
		r.giveUp(r.ctx, cause)
		return
	}
	c.wire.RefuseRest(&wire.RefusedError{Code: wire.CodeStandby, Text: cause})
}

// Commit applies the staged memory and disk writes atomically.
func (c *receiver) Commit(epoch uint64) error {
	if mutant.Is(mutant.AckBeforeApply) {
		_ = c.wire.Commit(c.answer(epoch))
	}

	began := time.Now()
	commit := c.commitCheckpoint
	if c.hello.Boot {
		commit = c.commitDisks
	}
	if err := commit(epoch); err != nil {
		return err
	}

	c.replica.trace(trace.Committed, epoch)
	c.replica.seeder.Committed(time.Since(began), c.staged)
	c.staged, c.stagedDisk = 0, 0
	return nil
}

// commitDisks commits an epoch in restart mode. The last writes of a guest that has shut down are also flushed.
func (c *receiver) commitDisks(epoch uint64) error {
	if err := c.replica.disks.Commit(epoch); err != nil {
		return err
	}
	if c.hello.Off {
		return c.replica.completeOff()
	}
	if c.hello.Last {
		return c.replica.disks.Seal()
	}
	return nil
}

// commitCheckpoint commits the memory together with the disks, and starts the work that needs a first checkpoint.
func (c *receiver) commitCheckpoint(epoch uint64) error {
	r := c.replica
	memory := r.memory.Load()
	if memory == nil {
		return fmt.Errorf("%w: a checkpoint before the guest's memory is described", wire.ErrCorrupt)
	}
	if err := memory.Commit(c.hello.Generation, epoch, c.records); err != nil {
		return err
	}
	if err := r.shared.Load().Check(); err != nil {
		return err
	}

	r.committed.Store(new(time.Now()))
	r.startPreload(memory)
	return c.advanceTrialLoad()
}

// Acknowledge reports a commit to the primary.
func (c *receiver) Acknowledge(epoch uint64) error {
	if mutant.Is(mutant.AckBeforeApply) {
		return nil
	}
	return c.wire.Commit(c.answer(epoch))
}

func (c *receiver) answer(epoch uint64) wire.Committed {
	r, a := c.replica, wire.Committed{Epoch: epoch}
	if c.hello.Boot {
		return a
	}

	// A failover has to wait for the merge of a resync, and a commit can fail until the memory is reserved. The guest
	// does not count as protected before both are done.
	merged, _ := r.disks.Merged() // The next commit reports a failure.
	a.Unproven = r.trialLoad.pending || !merged || r.reserving.Load()
	if r.recorder != nil {
		k := r.recorder.Stats()
		a.Kept, a.Dropped, a.Missing = k.Kept, k.Dropped, k.Missing
	}
	if a.Dropped > 0 && !c.warnedOfDrops {
		c.warnedOfDrops = true
		r.log.Warn("the buffer for copies of incoming packets is full: the oldest are dropped, and would be lost in a failover",
			"kept", a.Kept)
	}
	return a
}

// boundSilence and restoreAnyway make the mistake FailoverWithoutRaft, in test builds only: the guest is restored when
// the primary has been silent for a second.
func (c *receiver) boundSilence() {
	if mutant.Is(mutant.FailoverWithoutRaft) && c.staging {
		c.conn.SetReadDeadline(time.Now().Add(time.Second))
	}
}

func (c *receiver) restoreAnyway(end error) {
	if n := c.host.node; mutant.Is(mutant.FailoverWithoutRaft) && errors.Is(end, os.ErrDeadlineExceeded) {
		p := n.Cluster.State().Protections[c.hello.Domain]
		p.Primary, p.Backup, p.Generation, p.Phase = n.Name, "", c.hello.Generation+1, core.Recovering
		c.host.TakeOver(p)
	}
}
