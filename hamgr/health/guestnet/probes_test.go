package guestnet

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestHealthyHostsSendFewFramesAndNoRequests(t *testing.T) {
	simulate(t, 5, func(s *site) {
		time.Sleep(pathInterval)
		s.do(func() { s.frames, s.requests = 0, 0 })
		s.stays(time.Minute, allHealthy+" healthy healthy")
		s.do(func() {
			if limit := 2 * (5*61 + 7); s.frames > limit || s.requests > 0 {
				s.t.Errorf("got %d frames and %d requests, want at most %d and none", s.frames, s.requests, limit)
			}
		})
	})
}

func TestSilentPort(t *testing.T) {
	for _, c := range []struct{ deaf, mute bool }{{true, true}, {true, false}, {false, true}} {
		for offset := time.Duration(0); offset < roundInterval; offset += 100 * time.Millisecond {
			t.Run(fmt.Sprintf("%+v at %v", c, offset), func(t *testing.T) {
				simulate(t, 3, func(s *site) {
					h1 := s.hosts[0]
					time.Sleep(offset)
					s.do(func() { h1.deaf, h1.mute = c.deaf, c.mute })
					s.stays(3*time.Second, allHealthy)
					s.after(4*time.Second, firstFailed)

					h1.stop()
					h1.start()
					s.stays(20*time.Second, firstFailed)
					h1.setSilent(false)
					s.after(4*time.Second, allHealthy)
				})
			})
		}
	}
}

func TestTwoHostsDoNotGuess(t *testing.T) {
	simulate(t, 2, func(s *site) {
		s.hosts[0].setSilent(true)
		s.after(10*time.Second, "unknown unknown")
		s.stays(time.Minute, "unknown unknown")

		s.do(func() { s.requests = 0 })
		time.Sleep(time.Minute)
		s.do(func() {
			if want := 2*60/slowSurveyEvery + int(time.Minute/pathInterval); s.requests != want {
				s.t.Errorf("got %d requests in a minute, want %d", s.requests, want)
			}
		})

		s.hosts[0].setUplink(unplugged)
		s.after(6*time.Second, "failed unknown")
		s.hosts[0].setUplink(plugged)
		s.after(4*time.Second, "unknown unknown")
	})
}

func TestUnresponsivePeersAreNoEvidence(t *testing.T) {
	simulate(t, 3, func(s *site) {
		s.do(func() { s.hosts[1].starved, s.hosts[2].starved = true, true })
		s.stays(30*time.Second, allHealthy)

		s.do(func() { s.hosts[1].starved = false })
		s.hosts[0].setSilent(true)
		time.Sleep(time.Minute)
		if got := s.healths(); strings.Contains(got, "failed") {
			s.t.Errorf("got %q, want no failure on the word of one host", got)
		}
	})
}

func TestSwitchStopsForwardingAndReturnsPortByPort(t *testing.T) {
	simulate(t, 4, func(s *site) {
		for _, h := range s.hosts {
			h.setSilent(true)
			time.Sleep(300 * time.Millisecond)
		}
		s.after(20*time.Second, "unknown unknown unknown unknown")

		s.hosts[2].setSilent(false)
		s.hosts[3].setSilent(false)
		s.after(10*time.Second, "unknown unknown healthy healthy")
		s.hosts[1].setSilent(false)
		s.after(10*time.Second, "failed "+allHealthy)

		s.hosts[1].setSilent(true)
		s.hosts[2].setSilent(true)
		s.after(time.Minute, "unknown unknown unknown unknown")
	})
}

func TestPortThatTheSwitchStillBlocksHasNotRecovered(t *testing.T) {
	simulate(t, 2, func(s *site) {
		h1 := s.hosts[0]
		h1.setUplink(unplugged)
		s.after(5*time.Second, "failed healthy")
		h1.setSilent(true)
		h1.setUplink(plugged)
		s.stays(5*time.Second, "failed healthy")
		s.after(25*time.Second, "failed unknown")
		h1.setSilent(false)
		s.after(4*time.Second, "healthy healthy")
	})
}

func TestProbesThatNeverPassedCauseNoFailure(t *testing.T) {
	simulate(t, 3, func(s *site) {
		s.after(time.Minute, "unknown healthy healthy")
	}, func(s *site) { s.hosts[0].mute = true })

	simulate(t, 2, func(s *site) {
		s.stays(time.Minute, "unknown unknown")
		s.hosts[0].setUplink(unplugged)
		s.after(2*time.Second, "failed unknown")
		s.hosts[0].setUplink(plugged)
		s.after(4*time.Second, "unknown unknown")
	}, func(s *site) { s.hosts[0].mute = true })
}

func TestLinkIsEnoughOnceAllOtherHostsAreRemoved(t *testing.T) {
	simulate(t, 3, func(s *site) {
		s.hosts[0].setSilent(true)
		s.after(7*time.Second, firstFailed)
		s.hosts[1].stop()
		s.hosts[2].stop()
		s.stays(30*time.Second, firstFailed)

		s.hosts[1].table.Remove(core.NetworkPart, "br0")
		s.hosts[2].table.Remove(core.NetworkPart, "br0")
		s.after(5*time.Second, "healthy - -")
	})
}

func TestRoundWithoutASurveyForgetsTheLastOne(t *testing.T) {
	for want, partner := range map[outcome]apiv1.ProbeAddress{connected: peerAddress, alone: {}} {
		w, _ := idleWorker()
		w.wire, w.partner, w.exchanges = &stubWire{replies: 1}, partner, map[string]exchange{"h2": {}}
		w.probe(t.Context())
		if w.judge.last != want || len(w.exchanges) > 0 {
			t.Errorf("got outcome %d and the exchanges %v, want %d and none", w.judge.last, w.exchanges, want)
		}
	}
}

func TestLateEchoProvesNothing(t *testing.T) {
	w, _ := idleWorker()
	stub := &stubWire{}
	w.wire, w.partner = stub, peerAddress
	for stub.replies = range 2 {
		if w.echo() {
			t.Errorf("got a connection after %d replies, want none", stub.replies)
		}
	}
}

func TestHostWithoutAnUplinkMakesNoSurvey(t *testing.T) {
	if new(worker).surveyIsDue() {
		t.Error("got a survey, want none")
	}
}

func TestRoundPublishesItsVerdict(t *testing.T) {
	w, h := idleWorker()
	w.sample(t.Context())
	w.conclude(connected)
	for range isolatedRounds {
		w.conclude(isolated)
	}
	if got := h.table.Parts(); len(got) != 1 || got[0].Health != core.HealthFailed {
		t.Errorf("got %+v, want a failed network", got)
	}
}

func TestPeersHaveReportedTheSameNetwork(t *testing.T) {
	w, _ := idleWorker()
	got := w.peers(core.State{Parts: map[string][]core.PartRecord{
		"h1": {{Part: core.Part{Kind: core.NetworkPart, Name: "br0"}}},
		"h2": {{Part: core.Part{Kind: core.NetworkPart, Name: "br0"}}},
		"h3": {{Part: core.Part{Kind: core.NetworkPart, Name: "br1"}}},
		"h4": {{Part: core.Part{Kind: core.StoragePart, Name: "br0"}}},
	}})
	if !slices.Equal(got, []string{"h2"}) {
		t.Errorf("got %v, want only h2", got)
	}
}

func TestBurstsGoToKnownPeersOnceProbesHavePassed(t *testing.T) {
	for proven, want := range map[bool]int{false: 1, true: burst} {
		w, _ := idleWorker()
		stub := &stubWire{}
		w.wire, w.judge.proven, w.exchanges = stub, proven, map[string]exchange{"h2": {}}
		if request := w.sendProbes([]string{"h2", "h3"}); request.Frames != want || stub.sent != want {
			t.Errorf("got %d requested and %d sent frames, want %d of each", request.Frames, stub.sent, want)
		}
	}
}

func TestUnreadableWireGivesNoAnswer(t *testing.T) {
	stub := &stubWire{err: errors.New("the device is down")}
	w := worker{wire: stub}
	if _, err := w.answer(apiv1.NetworkProbe{}); !errors.Is(err, stub.err) {
		t.Errorf("got error %v, want %v", err, stub.err)
	}
}

func TestLossCountsOnlyBetweenTheSameWorkingWires(t *testing.T) {
	other := apiv1.ProbeAddress{MAC: "other"}
	for name, c := range map[string]struct {
		wire              wire
		problem           string
		before, own, peer apiv1.ProbeAddress
		want              outcome
	}{
		"the same wires":       {&stubWire{}, "", ownAddress, ownAddress, peerAddress, lost},
		"unreadable":           {&stubWire{err: errors.New("down")}, "", ownAddress, ownAddress, peerAddress, untested},
		"reopened before":      {&stubWire{}, "", other, ownAddress, peerAddress, pending},
		"reopened meanwhile":   {&stubWire{}, "", other, other, peerAddress, pending},
		"reopened at the peer": {&stubWire{}, "", ownAddress, ownAddress, other, pending},
		"no link":              {problem: "no carrier", peer: peerAddress, want: pending},
	} {
		w, _ := idleWorker()
		w.wire, w.judge.problem = c.wire, c.problem
		w.exchanges = map[string]exchange{"h2": {apiv1.NetworkProbeReply{Address: peerAddress}, c.before, 0}}
		w.finishSurvey(c.own, map[string]apiv1.NetworkProbeReply{"h2": {Address: c.peer}})
		if w.judge.last != c.want {
			t.Errorf("%s: got outcome %d, want %d", name, w.judge.last, c.want)
		}
	}
}

func TestIsolationNeedsTwoPeersOfWhichOneIsConnected(t *testing.T) {
	for peers, want := range map[string]outcome{"a": lost, "ab": isolated, "abcdefgh": isolated} {
		for _, successful := range peers {
			previous, current := map[string]exchange{}, map[string]exchange{}
			for _, peer := range peers {
				previous[string(peer)], current[string(peer)] = exchange{own: ownAddress}, exchange{own: ownAddress}
			}
			current[string(successful)] = exchange{apiv1.NetworkProbeReply{Successes: 1}, ownAddress, 0}
			if got, _ := compare(previous, current); got != want {
				t.Errorf("%c of %s is connected: got outcome %d, want %d", successful, peers, got, want)
			}
		}
	}
}
