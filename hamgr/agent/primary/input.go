package primary

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// inputPause bounds the time for which packets wait for QEMU to stop the guest.
	inputPause = captureTimeout
	// lookEvery is the least time between two looks at the counters during the first copy.
	lookEvery = 10 * time.Millisecond
	// lateLimit bounds for how long copies are made of what is sent to a guest that is no more here.
	lateLimit = 2 * time.Second
)

// inputCopies is the part of a checkpoint that was sent to the guest: copies of it go to the backup,
// which gives them to the guest after a failover. Without them a guest is protected all the same:
// what goes wrong here is told to the cluster, and stops no checkpoint.
type inputCopies struct {
	protocol.NoPart
	*guest
	network *network
	session *session // the present one, or the last
	late    func()   // ends the copies of what is sent here for the guest although it is here no more; nil: there are none

	mirror *input.Mirror // nil: nothing is copied, nor held
	copies bool          // it copies to the backup; else it only holds what comes while the guest is paused
	begun  bool          // from the first checkpoint on
	taken  []uint64      // by the guest until the end of the epoch under way
	before []released    // the same of earlier epochs, the oldest first
	looked time.Time     // at the counters, during the first copy
	queued bool          // input that the guest has not taken may be lost at this epoch's end

	loss   inputLoss
	answer wire.Committed // the backup's last one, with its counts of the copies
}

// Ready sets up the copies, if they are wanted and the backup keeps them.
func (i *inputCopies) Ready(o core.Protection) error {
	i.stopLate()
	i.copies, i.begun, i.taken, i.before, i.loss, i.answer = o.Input && o.Mode != core.ModeRestart, false, nil, nil, inputLoss{}, wire.Committed{}
	if o.Mode == core.ModeRestart { // a guest that is booted knows no connection, and this one is never paused
		return nil
	}
	if !o.Input {
		i.onlyHold()
		return nil
	}
	s := i.session
	var err error
	switch a := s.accepted; {
	case len(a.InputPorts) == 0:
		err = fmt.Errorf("%s does not accept packet copies; run hamgr check there to find the cause", o.Backup)
	case len(a.InputSecret) == 0 && i.node.EncryptInput:
		err = fmt.Errorf("%s does not accept encrypted packet copies: encrypt_input differs between the hosts", o.Backup)
	default:
		err = i.begin(input.MirrorConfig{
			Name: o.Domain, Taps: node.Taps(s.info.NICs), From: node.IP(s.conn.LocalAddr()), To: node.IP(s.conn.RemoteAddr()), Ports: a.InputPorts,
			ESP: input.ESP{Port: i.node.Port, Secret: a.InputSecret},
			PID: s.info.PID, Ended: i.session.exited(),
		})
	}
	if err != nil {
		i.fail(err)
		return nil
	}
	if err = mayOutlive(s.info.NICs); err == nil {
		err = i.mirror.KeepTaps()
	}
	if err != nil {
		i.log.Warn("if QEMU crashes, packets sent to the guest before it is restored will be lost", "err", err)
	}
	i.stats.note(func(now *apiv1.Stats) {
		if now.InputLapse = ""; err != nil {
			now.InputLapse = err.Error()
		}
	})
	return nil
}

// mayOutlive says why a guest's taps are of no use once its QEMU has ended.
func mayOutlive(nics []virt.NIC) error {
	for _, n := range nics {
		switch {
		case n.Filtered:
			return fmt.Errorf("libvirt removes the filters from %s when QEMU exits", n.Tap)
		case n.OpenVSwitch:
			return fmt.Errorf("libvirt removes %s from Open vSwitch when QEMU exits", n.Tap)
		}
	}
	return nil
}

// fail is the end of the copies, for the rest of the session.
func (i *inputCopies) fail(err error) {
	i.close()
	i.copies = false
	i.loss.stop(err)
	i.stats.input(input.MirrorStats{}, i.answer, i.loss.problem)
	i.onlyHold()
}

// onlyHold has packets wait while the guest is paused, without copies of them. If even that is not possible, the
// guest is protected all the same.
func (i *inputCopies) onlyHold() {
	if err := i.begin(input.MirrorConfig{Name: i.domain, Taps: i.network.taps, Ended: i.session.exited()}); err != nil {
		i.close()
		i.log.Warn("cannot hold incoming packets while the guest is paused; packets may be lost at checkpoints", "err", err)
	}
}

func (i *inputCopies) begin(c input.MirrorConfig) (err error) {
	if i.mirror, err = input.NewMirror(c); err == nil {
		err = i.mirror.Count()
	}
	return err
}

func (i *inputCopies) close() {
	if i.mirror != nil {
		i.removed(i.mirror.Close())
		i.mirror = nil
	}
}

func (i *inputCopies) removed(err error) {
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		i.log.Warn("the input handler was not removed cleanly", "err", err)
	}
}

// duringFirstCopy learns which packets are on their way to the guest without having been counted.
func (i *inputCopies) duringFirstCopy() {
	if now := time.Now(); i.mirror != nil && now.Sub(i.looked) > lookEvery {
		i.looked = now
		if err := i.mirror.UpdateCounters(); err != nil {
			i.log.Debug("could not determine which packets the guest has received", "err", err)
		}
	}
}

// Stopping makes packets for the guest wait: QEMU throws away what it takes in while the guest is paused.
func (i *inputCopies) Stopping(e *protocol.Epoch) {
	i.pause()
	e.InputQueued = i.queued
}

// pause also begins the copies, the first time: no replica can be restored before that.
func (i *inputCopies) pause() {
	if i.copies && !i.begun {
		if err := i.mirror.Start(); err != nil {
			i.fail(err)
		}
		i.begun = true
	}
	if i.mirror == nil {
		return
	}
	err := i.mirror.Pause(inputPause)
	if i.queued = err != nil; i.queued {
		i.log.Debug("QEMU may drop a packet", "err", err)
	}
	if !i.copies {
		return
	}
	if i.taken, err = i.mirror.Taken(); err != nil {
		i.log.Debug("could not determine which packets the guest has received", "err", err)
	}
}

// whenItRuns returns a function, for any goroutine, that lets incoming packets pass again. Resumed would be too early: until the
// guest runs, QEMU takes one packet for each queue of a network card, and with vhost-net drops it when the guest starts (net/tap.c,
// tap_send; hw/net/virtio-net.c, virtio_net_vhost_status in its sources).
func (i *inputCopies) whenItRuns() func() {
	if i.mirror == nil {
		return func() {}
	}
	return i.mirror.Resume
}

// Committed lets the backup drop the copies of packets whose answers have left the host by now. If the host dies before that, the
// guest gets those packets a second time and answers them again. In a planned move the host lives, so all answers leave it.
func (i *inputCopies) Committed(e *protocol.Epoch) error {
	if !i.copies {
		return nil
	}
	s, copied := i.session, i.mirror.Stats()
	i.answer = e.Answer
	i.loss.look(time.Now(), copied.Copied+copied.Failed, copied.Failed+i.answer.Missing+i.answer.Dropped)
	i.stats.input(copied, i.answer, i.loss.problem)
	old := i.answered(time.Now())
	if e.Order.Moving {
		old = i.taken
	}
	if old == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, commitTimeout)
	defer cancel()
	if err := s.sender.Forget(ctx, old); err != nil {
		return s.rootCause(fmt.Errorf("backup host %s: %w", s.initial.Backup, err))
	}
	return nil
}

// leaving is what answers take from their release until they have left the host.
const leaving = 20 * time.Millisecond

// released is what the guest had taken at the end of an epoch, and when its answers were released.
type released struct {
	taken []uint64
	at    time.Time
}

// answered is the newest of what was taken, of which the answers have left; nil: nothing new. The answers of the epoch that has just been
// committed are released now.
func (i *inputCopies) answered(now time.Time) (taken []uint64) {
	for len(i.before) > 0 && now.Sub(i.before[0].at) >= leaving {
		taken, i.before = i.before[0].taken, i.before[1:]
	}
	i.before = append(i.before, released{i.taken, now})
	return taken
}

// Over ends the copies. Where QEMU died and its host lives, or the guest was handed over, the network
// goes on to send here what is for the guest, until it has learned where the guest is now. That is
// copied still.
func (i *inputCopies) Over(gone bool) {
	if !gone || !i.copies {
		i.close()
		return
	}
	m := i.mirror
	i.mirror = nil
	i.late = copyUntilStopped(func() { i.removed(m.Close()) })
}

// Remove removes what an earlier process has left on the guest's taps.
func (i *inputCopies) Remove() {
	i.stopLate()
	taps, err := i.network.devices()
	if err == nil {
		err = input.Clear(taps)
	}
	i.removed(err)
}

// copyUntilStopped ends copies once: when stop is called, or after lateLimit.
func copyUntilStopped(end func()) (stop func()) {
	end = sync.OnceFunc(end)
	timer := time.AfterFunc(lateLimit, end)
	return func() {
		timer.Stop()
		end()
	}
}

// stopLate returns when what it stops has ended.
func (i *inputCopies) stopLate() {
	if i.late != nil {
		i.late()
		i.late = nil
	}
}
