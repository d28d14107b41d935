package primary

import (
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// TestAnswersNeedTheBackup: a guest that has written nothing is heard without a commit, but only if its backup has answered a moment ago.
// Else the guest may have been booted there.
func TestAnswersNeedTheBackup(t *testing.T) {
	here, there := net.Pipe()
	defer here.Close()
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1", Mode: core.ModeRestart}, Owner: core.Owner{Primary: "h1", Generation: 1}})
	s := &writes{stream: j.stream}
	s.sender, s.checkpoint, s.epoch = wire.NewSender(here), wire.NewCheckpoint(), 7
	s.checkpoint.Reset(7)
	asked := make(chan uint64, 10)
	go func() {
		for r := wire.NewReceiver(there); ; {
			f, err := r.Next()
			if err != nil {
				return
			}
			asked <- f.Epoch
			if r.Commit(wire.Committed{Epoch: f.Epoch}) != nil {
				return
			}
		}
	}()

	answered := time.Now().Add(-confirmedFor / 4)
	s.confirmed = answered
	if err := s.Commit(&protocol.Epoch{Number: 7}); err != nil {
		t.Fatal(err)
	}
	if until, err := s.stillAnswers(t.Context(), false); err != nil || !until.Equal(answered.Add(confirmedFor)) || len(asked) > 0 {
		t.Errorf("soon after an answer: %v, until %v after it; asked %d times", err, until.Sub(answered), len(asked))
	}
	for _, look := range []bool{false, true} {
		if s.confirmed = time.Now(); !look {
			s.confirmed = s.confirmed.Add(-time.Second)
		}
		before := time.Now()
		if until, err := s.stillAnswers(t.Context(), look); err != nil || until.Before(before.Add(confirmedFor)) {
			t.Errorf("look %v: %v, until %v", look, err, until)
		}
		if epoch := check.Receive(t, asked, "a question about the epoch"); epoch != 7 {
			t.Errorf("asked about epoch %d", epoch)
		}
	}
	there.Close()
	s.confirmed = time.Now().Add(-time.Second)
	if _, err := s.stillAnswers(t.Context(), false); err == nil {
		t.Error("the backup has hung up, and the guest may be heard")
	}
}

// TestBackupCouldNotBootIt: people are told once, whatever the figures are by now, and once when it could again. A backup that does not answer changes nothing.
func TestBackupCouldNotBootIt(t *testing.T) {
	c := &fakeCluster{}
	o := core.Protection{Order: core.Order{Domain: "g1", Mode: core.ModeRestart}, Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 3, Phase: core.Protected}}
	j := newJob(t, c, o)
	for _, s := range []struct {
		err  error
		want []core.Kind // in all
	}{
		{nil, nil},
		{errors.New("no answer"), nil},
		{hosts.Refused(errors.New("100 huge pages are free")), []core.Kind{core.Degraded}},
		{hosts.Refused(errors.New("99 huge pages are free")), []core.Kind{core.Degraded}},
		{errors.New("no answer"), []core.Kind{core.Degraded}},
		{nil, []core.Kind{core.Degraded, core.FullyProtected}},
	} {
		j.node.Host = func(core.Node) hosts.Host { return hosts.Local(&other{takes: s.err}) }
		j.stream.askStart(t.Context(), apiv1.GuestNeeds{Domain: "g1"}, "h2")
		if len(s.want) == 1 && !strings.HasPrefix(j.degraded.unbootable.get(), "h2 could not boot it now: 100 huge pages") {
			t.Errorf("%v: people would be told %q", s.err, j.degraded.unbootable.get())
		}
		if err := j.degraded.Committed(&protocol.Epoch{Order: o}); err != nil {
			t.Fatal(err)
		}
		j.senders.Wait()
		if !slices.Equal(c.proposed, s.want) {
			t.Errorf("%v: told %v, want %v", s.err, c.proposed, s.want)
		}
	}
}

// TestHandedOverWhenItStandsStill: a guest that is to move is served here until it stands still. Only the epoch that ends then is its last one here.
func TestHandedOverWhenItStandsStill(t *testing.T) {
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1", Mode: core.ModeRestart}, Owner: core.Owner{Primary: "h1", Generation: 1}})
	s := &writes{stream: j.stream, move: newMove(), leaving: true}
	s.checkpoint = wire.NewCheckpoint()
	ended := 0
	capture := func(moving bool) (last bool, err error) {
		e := &protocol.Epoch{Number: 7, Order: core.Protection{Remarks: core.Remarks{Moving: moving}}}
		err = s.Capture(e, func() error { ended++; return nil })
		return e.Order.Moving, err
	}
	if last, err := capture(true); err != nil || last || ended != 1 {
		t.Errorf("while it runs: last %v, %v; %d epochs have ended", last, err, ended)
	}
	close(s.move.stands)
	if last, err := capture(true); err != nil || !last || ended != 2 {
		t.Errorf("when it stands still: last %v, %v; %d epochs have ended", last, err, ended)
	}
	if _, err := capture(false); err == nil || ended != 2 {
		t.Errorf("it stands still and is not to move any more: %v; %d epochs have ended", err, ended)
	}
	if err := s.Resume(); err == nil {
		t.Error("the session goes on without mirrors")
	}
}

// TestShutDownSaysWhy: people hear why a guest was booted anew.
func TestShutDownSaysWhy(t *testing.T) {
	m, why := newMove(), "it uses devices of its host"
	if err := m.hasLeft(); !errors.Is(err, errLeft) {
		t.Error(err)
	}
	m.boots.Store(&why)
	if err := m.hasLeft(); err.Error() != why {
		t.Error(err)
	}
}

// TestLeaveWaitsForTheMove: the end of a session does not overtake an attempt to move, which could stop the guest after that.
func TestLeaveWaitsForTheMove(t *testing.T) {
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1", Mode: core.ModeRestart}})
	s := &writes{stream: j.stream, move: newMove()}
	left := make(chan struct{})
	go func() { s.Leave(); close(left) }()
	<-s.ctx.Done()
	select {
	case <-left:
		t.Error("it has left")
	case <-time.After(10 * time.Millisecond):
	}
	close(s.move.over)
	check.Receive(t, left, "the end of Leave")
}

// TestLeavesAcrossRestart: hamgr is restarted while a guest shuts down to be booted elsewhere. Its end is still taken for hamgr's wish, or
// nobody would boot it.
func TestLeavesAcrossRestart(t *testing.T) {
	for _, c := range []struct {
		mode          core.Mode
		moving, adopt bool
		want          protocol.Guest
	}{
		{core.ModeRestart, true, true, protocol.Left},
		{core.ModeRestart, false, true, protocol.Ended},
		{core.ModeRestart, true, false, protocol.Ended},
		{core.Buffer, true, true, protocol.Ended},
	} {
		o := core.Protection{Order: core.Order{Domain: "g1", Mode: c.mode}, Remarks: core.Remarks{Moving: c.moving}}
		j := New(&node.Node{Config: node.Config{Log: slog.New(slog.DiscardHandler)}}, core.State{}, o, c.adopt)
		if got := j.fate.known().meant(protocol.Ended); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// TestLeftBeforeItsDisksWereMirrored: a guest that ends as a session with it begins, because hamgr had asked it to before it was restarted, has nothing
// left to commit.
func TestLeftBeforeItsDisksWereMirrored(t *testing.T) {
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1", Mode: core.ModeRestart}})
	if err := j.machine.watchQEMU(program(t, "qemu", "true")); err != nil {
		t.Fatal(err)
	}
	defer j.machine.forgetQEMU()
	j.stream.qemu = j.machine.qemu
	j.fate.shutdownRequested()
	s := &writes{stream: j.stream}
	if s.Leave(); s.ctx.Err() == nil {
		t.Error("the session goes on")
	}
}
