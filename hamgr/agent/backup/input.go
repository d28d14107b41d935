package backup

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/wire"
)

// Copies of what is sent to the guest are kept here until a checkpoint contains them. If the guest is
// restored here, it is given them before anything new.

// recordInput begins to keep the copies that the primary makes, and readies the standby's taps so that
// live traffic can wait for them.
func (p *memoryReplica) recordInput() {
	if p.hello.InputNICs == 0 {
		return
	}
	c := input.RecorderConfig{Name: p.hello.Domain, Listen: node.IP(p.conn.LocalAddr()), From: node.IP(p.conn.RemoteAddr()), NICs: p.hello.InputNICs}
	if p.set.node.EncryptInput {
		c.ESPPort = p.set.node.Port
	}
	k, err := input.NewRecorder(c)
	if err != nil {
		p.log.Warn("cannot record the guest's incoming packets", "err", err)
		return
	}
	p.recorder = k
	var taps []input.Tap
	for _, n := range p.domain.NICs {
		t := input.Tap{Name: n.Tap, MAC: n.MAC}
		if n.Filtered {
			t.MAC = "" // the guest must not hear what libvirt's filters would keep from it
		}
		taps = append(taps, t)
	}
	if err := k.PrepareTaps(taps); err != nil {
		p.log.Warn("after a failover, new packets may reach the guest before the replayed ones", "err", err)
	}
}

// openTaps is for the guest that is about to run: what the network sends waits for the copies, or reaches it at once if there are none.
func (p *memoryReplica) openTaps(o core.Protection) {
	p.set.owner.Restoring(o, p.domain.NICs, p.recorder.Ended())
	var err error
	if p.recorder != nil {
		err = p.recorder.HoldTaps()
	} else {
		err = input.Clear(node.Taps(p.domain.NICs))
	}
	if err != nil {
		p.log.Warn("packets for the restored guest may be lost or arrive before the replayed ones", "err", err)
	}
}

// accepted says where to send copies.
func (p *memoryReplica) accepted(a *wire.Accepted) {
	if p.recorder != nil {
		a.InputPorts, a.InputSecret = p.recorder.Ports(), p.recorder.Secret()
	}
}

// committed says how many copies are here.
func (p *memoryReplica) committed(c *wire.Committed) {
	// A failover has to wait for the merge of a resync, and a commit can fail until the memory is reserved. The guest
	// does not count as protected before both are done.
	merged, _ := p.disks.Merged() // the next commit reports a failure
	c.Unproven = p.trialLoad.pending || (!merged || p.reserving.Load()) && p.hello.AwaitsTrial
	if p.recorder == nil {
		return
	}
	k := p.recorder.Stats()
	c.Kept, c.Dropped, c.Missing = k.Kept, k.Dropped, k.Missing
	if c.Dropped > 0 && !p.full {
		p.full = true
		p.log.Warn("the buffer for copies of incoming packets is full: the oldest are dropped, and would be lost in a failover", "kept", c.Kept)
	}
}

// lateFor is for how long after the restore copies may still come from the former primary: the network
// has had the third announcement of the guest's new place by then (hostnet.Announce).
const lateFor = 300 * time.Millisecond

// listen gives the guest that is being restored its input once it is running; done is closed when
// no more copies come. It ends with ctx.
func (p *memoryReplica) listen(ctx context.Context, o core.Protection, running <-chan struct{}) (done chan struct{}) {
	if p.domain != nil { // else there is nothing to restore
		p.openTaps(o)
	}
	done = make(chan struct{})
	if p.recorder == nil {
		close(done)
		return done
	}
	p.set.work.Go(func() {
		defer close(done)
		defer p.close()
		err := p.recorder.Replay(ctx, running)
		if err == nil {
			p.delivered = time.Now()
		}
		late, stop := context.WithTimeout(ctx, lateFor)
		defer stop()
		err = errors.Join(err, p.recorder.ReplayLate(late))
		k := p.recorder.Stats()
		if err != nil || k.Undelivered > 0 {
			p.log.Warn("the guest did not receive all of its incoming packets", "lost", k.Undelivered, "err", err)
		}
		p.log.Info("input delivered", "copies", k.Replayed, "live", k.Heard, "dropped", k.Dropped, "missing", k.Missing)
		p.set.owner.Delivered(p.hello.Domain, k)
	})
	return done
}

// close ends the copies.
func (p *memoryReplica) close() {
	if p.recorder == nil {
		return
	}
	if err := p.recorder.Close(); err != nil {
		p.log.Warn("failed to remove the input handler", "err", err)
	}
}
