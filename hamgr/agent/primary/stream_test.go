package primary

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
)

// TestFirstCopiesTakeTurns: many guests that need a replica at once get it a few at a time, and one whose order
// has changed does not wait.
func TestFirstCopiesTakeTurns(t *testing.T) {
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 1}})
	streams := make([]stream, cap(j.node.Copies)+1)
	for i := range streams {
		s := &streams[i]
		s.guest, s.session = j.guest, &session{}
		s.ctx, s.end = context.WithCancelCause(t.Context())
		defer s.end(nil)
		if i < len(streams)-1 {
			if err := s.awaitTurn(); err != nil {
				t.Fatal(err)
			}
		}
	}
	over := errors.New("the generation is over")
	last := &streams[len(streams)-1]
	time.AfterFunc(10*time.Millisecond, func() { last.end(over) })
	if err := last.awaitTurn(); err != over {
		t.Errorf("one more than the host has time for: %v", err)
	}
	last.endTurn()
	streams[0].endTurn()
	streams[0].endTurn()
	if n := len(j.node.Copies); n != cap(j.node.Copies)-1 {
		t.Errorf("after the end of one of %d copies %d are under way", cap(j.node.Copies), n)
	}
}

// TestEarlyAnswer: QEMU has its answer once the end of the epoch is marked, and before all was read. A guest that is to move has none.
func TestEarlyAnswer(t *testing.T) {
	broke := errors.New("the stream broke off")
	for _, moving := range []bool{false, true} {
		j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 1}})
		s := j.stream
		here, there := net.Pipe()
		defer here.Close()
		defer there.Close()
		s.sender, s.checkpoint = wire.NewSender(here), wire.NewCheckpoint()
		qemu := &brokenSession{err: broke}
		s.colo = qemu
		e := &protocol.Epoch{Number: 2, Order: core.Protection{Order: core.Order{Domain: "g1"}}}
		e.Order.Moving = moving
		err := s.Capture(e, func() error {
			qemu.did = append(qemu.did, "marked")
			return nil
		})
		want := []string{"marked", "answered"}
		if moving {
			want = want[:1]
		}
		if !errors.Is(err, broke) || !slices.Equal(qemu.did, want) || s.request != nil {
			t.Errorf("moving %v: %v, %v", moving, qemu.did, err)
		}
	}
}

// brokenSession is a QEMU whose checkpoint breaks off after its pages.
type brokenSession struct {
	checkpoints
	did []string
	err error
}

func (q *brokenSession) CaptureEarly(_ context.Context, stopped, saved func() error, _ colo.Sink) ([]byte, error) {
	return nil, errors.Join(stopped(), saved(), q.err)
}

func (*brokenSession) SetQuiet(bool) {}

func (q *brokenSession) Resume() error {
	q.did = append(q.did, "answered")
	return nil
}

// TestLateCommit: a commit that comes in time is acted on; one that comes late only from a backup that
// is still there.
func TestLateCommit(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	here, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer here.Close()
	there, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer there.Close()
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 1}})
	s := j.stream
	confirmed := func(ago time.Duration) { s.conn, s.confirmed = here, time.Now().Add(-ago) }

	j.node.Patience = time.Hour
	confirmed(time.Second)
	if until, err := s.releaseDeadline(t.Context(), false); err != nil || time.Until(until) > closeDelay {
		t.Errorf("it is there: %v, for %v", err, time.Until(until))
	}
	j.node.Patience = 100 * time.Millisecond
	confirmed(time.Second)
	if _, err := s.releaseDeadline(t.Context(), false); err == nil {
		t.Error("the managers have had the time to give the guest away")
	}
	asked := time.Now()
	j.node.Lease = func(core.State) time.Time { return asked.Add(lease.Length(j.node.Patience)) }
	confirmed(time.Second)
	if _, err := s.releaseDeadline(t.Context(), false); err == nil {
		t.Error("what the managers have said was before the commit")
	}
	late := time.Now().Add(2 * lease.Length(j.node.Patience))
	j.node.Lease = func(core.State) time.Time {
		if time.Now().Before(late) {
			return time.Time{}
		}
		return late.Add(-time.Millisecond)
	}
	confirmed(time.Second)
	if _, err := s.releaseDeadline(t.Context(), false); err == nil {
		t.Error("what the managers have said is no longer so")
	}
	j.node.Lease = func(core.State) time.Time { return time.Now().Add(lease.Length(j.node.Patience)) }
	confirmed(time.Second)
	if _, err := s.releaseDeadline(t.Context(), false); err != nil {
		t.Errorf("the managers say that the guest is here: %v", err)
	}
	j.node.Lease = nil
	j.node.Patience = time.Hour
	confirmed(time.Second)
	s.confirm = s.releaseDeadline
	buffer := &slowBuffer{times: 3}
	j.network.set(buffer, nil)
	if err := j.network.Release(&protocol.Epoch{}); err != nil || buffer.times != 0 {
		t.Errorf("%v; to be released %d times more", err, buffer.times)
	}
	confirmed(0)
	*buffer = slowBuffer{times: 2, meanwhile: func() { there.Close() }}
	if err := j.network.Release(&protocol.Epoch{}); err == nil || buffer.times != 1 {
		t.Errorf("it hung up in the middle of a release: %v; to be released %d times more", err, buffer.times)
	}
	for _, look := range []bool{false, true} {
		confirmed(time.Second)
		if _, err := s.releaseDeadline(t.Context(), look); err == nil {
			t.Errorf("it has hung up; look %v", look)
		}
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	confirmed(time.Second)
	if _, err := s.releaseDeadline(over, false); err == nil {
		t.Error("the session is over")
	}
}

// slowBuffer is too late with a release some times.
type slowBuffer struct {
	bufferqdisc.Buffer
	times     int
	meanwhile func()
}

func (b *slowBuffer) Release(bufferqdisc.Epoch, time.Time) error {
	if b.times--; b.times == 0 {
		return nil
	}
	if b.meanwhile != nil {
		b.meanwhile()
	}
	return bufferqdisc.ErrLate
}
