package guestnet

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestHealthyHostsSendFewFramesAndNoRequests(t *testing.T) {
	simulate(t, 5, func(s *site) {
		s.do(func() { s.frames, s.requests = 0, 0 })
		s.stays(time.Minute, allHealthy+" healthy healthy")
		s.do(func() {
			if limit := 5 * 2 * 61; s.frames > limit || s.requests > 0 {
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
			if want := 2 * 60 / slowSurveyEvery; s.requests != want {
				s.t.Errorf("got %d requests in a minute, want %d", s.requests, want)
			}
		})

		s.hosts[0].setUplink(unplugged)
		s.after(6*time.Second, "failed healthy")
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
		s.stays(time.Minute, "healthy healthy")
		s.hosts[0].setUplink(unplugged)
		s.after(2*time.Second, "failed healthy")
		s.hosts[0].setUplink(plugged)
		s.after(3*time.Second, "healthy healthy")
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
