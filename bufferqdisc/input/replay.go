package input

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/bufferqdisc/internal/tapdev"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/wait"
)

// maxRounds limits how often newer packets are fetched before live traffic flows: a guest that is
// slower than its network would never see the end.
const maxRounds = 64

// replay gives the guest what was recorded, and then live traffic, which is held until then.
//
// In the end the hold TAP is empty, its filter goes, and what came between the two follows. A packet
// that was on its way to the hold TAP then may come after a live one.
func (n *recording) replay(ctx context.Context, running <-chan struct{}) (s RecorderStats, err error) {
	if n.send < 0 {
		return n.giveUp()
	}
	errs := []error{wait.Poll(ctx, retryInterval, n.tap.IsUp), n.stopListening(&s)}
	select {
	case <-running:
	case <-ctx.Done():
	}
	errs = append(errs, n.giveAll(ctx, &s), n.release(), n.giveAll(ctx, &s))
	return s, errors.Join(errs...)
}

// stopListening has the bridge send to the standby's tap what the listeners have recorded so far. A
// packet that comes between the two steps is recorded at both places, and given to the guest twice.
func (n *recording) stopListening(s *RecorderStats) error {
	if len(n.listeners) == 0 {
		return nil
	}
	n.passFlooded(s)
	err := n.teachBridge()
	for _, l := range n.listeners {
		err = errors.Join(err, drain(l, n.readFlooded), l.Close())
	}
	n.listeners = nil
	return err
}

// passFlooded sends to the tap what the listeners have recorded, as the bridge would have done. Its filters know
// whether another guest has the state of a flow. What they let pass is held there.
func (n *recording) passFlooded(s *RecorderStats) {
	for _, l := range n.listeners {
		_ = drain(l, n.readFlooded) // its reader would find the same fault
	}
	n.mu.Lock()
	all := n.flooded.take()
	n.mu.Unlock()
	for _, p := range all {
		if err := n.pass(p.data); err != nil {
			s.Undelivered++
		}
	}
}

// giveAll gives the guest what is recorded until nothing is left.
func (n *recording) giveAll(ctx context.Context, s *RecorderStats) error {
	for range maxRounds {
		n.passFlooded(s)
		copies, newer, err := n.take()
		if len(copies)+len(newer) == 0 || err != nil {
			return err
		}
		if err := n.give(ctx, s, copies, newer); err != nil {
			return err
		}
	}
	return nil
}

// replayLate gives the guest what comes while live traffic flows, until ctx ends. Then it gives once
// more what has come and fits into the tap's queue.
func (n *recording) replayLate(ctx context.Context) (s RecorderStats, err error) {
	if n.send < 0 {
		return n.giveUp()
	}
	for err == nil && wait.Sleep(ctx, retryInterval) == nil {
		err = n.giveLate(ctx, &s)
	}
	last := n.giveLate(ctx, &s)
	return s, cmp.Or(err, last)
}

// giveLate leaves out multicast, which the guest gets live.
func (n *recording) giveLate(ctx context.Context, s *RecorderStats) error {
	copies, newer, err := n.take()
	all := len(copies)
	copies = slices.DeleteFunc(copies, func(p packet) bool { return isMulticast(p.data[vnetSize:]) })
	s.LeftOut += uint64(all - len(copies))
	return errors.Join(err, n.give(ctx, s, copies, newer))
}

// giveUp is for a guest that cannot be given anything.
func (n *recording) giveUp() (RecorderStats, error) {
	copies, newer, err := n.take()
	return RecorderStats{Undelivered: uint64(len(copies) + len(newer))}, err
}

// give counts what the guest got, and after an error what it did not get.
func (n *recording) give(ctx context.Context, s *RecorderStats, copies, newer []packet) error {
	got, err := n.putAll(ctx, copies)
	s.Replayed += uint64(got)
	s.Undelivered += uint64(len(copies) - got)
	got = 0
	if err == nil {
		got, err = n.putAll(ctx, newer)
	}
	s.Heard += uint64(got)
	s.Undelivered += uint64(len(newer) - got)
	return err
}

// isMulticast is also true for a broadcast frame (IEEE 802).
func isMulticast(frame []byte) bool { return frame[0]&1 != 0 }

// retryInterval is the wait for a tap that is down, or whose queue is full.
const retryInterval = time.Millisecond

var errNotPrepared = errors.New("it could not be prepared")

// prepareTap makes ready what holds live traffic at the standby's tap, and records what its bridge would drop.
func (n *recording) prepareTap(h *rtnl.Handle, t Tap) (err error) {
	if n.tap, err = hook.Left(h, t.Name); err == nil && n.tap == nil {
		err = fmt.Errorf("there is no tap %q", t.Name)
	}
	if err != nil {
		return err
	}
	if n.filtered, err = sendSocket(n.tap.Index, toFilters); err == nil {
		n.send, err = sendSocket(n.tap.Index, pastFilters)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", t.Name, err)
	}
	hold, err := tapdev.Open(h, hook.DeviceName(recorderPrefix, t.Name), holdQueue)
	if err != nil {
		return err
	}
	n.hold = hold.File()
	if err = bpf.Load(&n.program, bpf.Config{Hold: uint32(hold.Index)}, nil); err != nil {
		return err
	}
	if err = n.listen(h, t); err != nil {
		err = fmt.Errorf("listen at the bridge of %s: %w", t.Name, err)
	}
	n.readers.Go(func() { readAll(n.hold, n.readLive) })
	return err
}

// Where a socket of sendSocket sends.
const (
	toFilters   = 0
	pastFilters = 1 // and past the qdisc
)

// sendSocket sends packets with vnet headers out of a device.
func sendSocket(ifindex, where int) (int, error) {
	return tapdev.Socket(ifindex, nil,
		tapdev.Option{unix.SOL_PACKET, unix.PACKET_QDISC_BYPASS, where}, tapdev.Option{unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1})
}

// putAll waits for a slow guest, and returns how many packets it got.
func (s *standbyTap) putAll(ctx context.Context, all []packet) (int, error) {
	for i, p := range all {
		if err := wait.Poll(ctx, retryInterval, func() (bool, error) { return s.put(p.data) }); err != nil {
			return i, err
		}
	}
	return len(all), nil
}

// put gives the guest a packet with a vnet header. It is false if the tap is down or its queue full.
func (s *standbyTap) put(packet []byte) (bool, error) {
	for {
		_, err := unix.Write(s.send, packet)
		switch err {
		case nil:
			return true, nil
		case unix.EINTR:
		case unix.ENETDOWN, unix.ENOBUFS, unix.EAGAIN:
			return false, nil
		default:
			return false, fmt.Errorf("send to %s: %w", s.tap.Name, err)
		}
	}
}

// pass sends a packet with a vnet header to the tap's filters. The kernel reports what they hold or send elsewhere as
// it does a full queue.
func (s *standbyTap) pass(packet []byte) error {
	for {
		_, err := unix.Write(s.filtered, packet)
		switch err {
		case nil, unix.ENOBUFS:
			return nil
		case unix.EINTR:
		default:
			return err
		}
	}
}

// holdLive holds live traffic, or lets it flow if it cannot.
func (s *standbyTap) holdLive() error {
	if s.tap == nil {
		return nil
	}
	err := errNotPrepared
	if s.program.Hold != nil {
		err = s.tap.AttachInput(s.program.Hold)
	}
	if s.held = err == nil; s.held {
		return nil
	}
	return errors.Join(fmt.Errorf("hold what is sent to %s: %w", s.tap.Name, err), s.tap.Detach(hook.Input))
}

// release lets live traffic flow.
func (s *standbyTap) release() error {
	if !s.held {
		return nil
	}
	s.held = false
	up, err := s.tap.IsUp()
	switch {
	case hook.IsGone(err): // and its filters with it
		return nil
	case err != nil || !up:
		return errors.Join(err, s.tap.Detach(hook.Input))
	}
	return replaceByPass(s.tap)
}
