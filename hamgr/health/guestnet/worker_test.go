package guestnet

import (
	"context"
	"errors"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

const (
	allHealthy  = "healthy healthy healthy"
	firstFailed = "failed healthy healthy"
)

func TestBrokenCable(t *testing.T) {
	simulate(t, 3, func(s *site) {
		h1 := s.hosts[0]
		h1.setUplink(unplugged)
		s.after(1500*time.Millisecond, firstFailed)
		want := []core.Part{{
			Kind: core.NetworkPart, Name: "br0", Device: "eth1", Health: core.HealthFailed, Cause: unplugged.Problem,
			Guests: []string{"g1"},
		}}
		if got := h1.table.Parts(); !reflect.DeepEqual(got, want) {
			s.t.Errorf("got %+v, want %+v", got, want)
		}
		s.stays(2*time.Minute, firstFailed)

		h1.setUplink(plugged)
		s.stays(time.Second, firstFailed)
		s.after(2500*time.Millisecond, allHealthy)
	})
}

func TestFlappingCableIsReportedOnce(t *testing.T) {
	simulate(t, 3, func(s *site) {
		h1 := s.hosts[0]
		var changed <-chan struct{}
		for i := range 20 {
			h1.setUplink(unplugged)
			time.Sleep(2 * time.Second)
			if i == 1 {
				changed = h1.table.Changed()
			}
			h1.setUplink(plugged)
			time.Sleep(6 * time.Second)
		}
		select {
		case <-changed:
			s.t.Error("got further reports, want the cable to stay failed")
		default:
		}
		s.after(0, firstFailed)
		s.after(10*time.Second, allHealthy)
	})
}

func TestOnlyAnUplinkThatExistedCanFail(t *testing.T) {
	detached := hostnet.Uplink{Bridge: true, Problem: "no uplink"}
	simulate(t, 3, func(s *site) {
		s.stays(time.Minute, "healthy healthy -")
		s.hosts[2].setUplink(plugged)
		s.after(time.Second, allHealthy)
		s.hosts[2].setUplink(detached)
		s.after(2*time.Second, "healthy healthy failed")

		s.hosts[2].stop()
		s.hosts[2].start()
		s.stays(time.Minute, "healthy healthy failed")

		for _, h := range s.hosts { // Only h3 can do without the bridge.
			h.setUplink(hostnet.Uplink{Problem: "no bridge"})
		}
		s.after(2*time.Second, "failed failed -")
	}, func(s *site) { s.hosts[2].uplink = detached })
}

func TestUnreadableBridgeNeitherFailsNorRecovers(t *testing.T) {
	simulate(t, 2, func(s *site) {
		s.hosts[0].setUplink(unplugged)
		s.after(2*time.Second, "failed healthy")
		for _, h := range s.hosts {
			s.do(func() { h.uplink, h.readErr = hostnet.Uplink{}, errors.New("ovs-vsctl has failed") })
		}
		s.after(time.Minute, "failed unknown")
	})
}

func TestLinkIsEnoughForAHostThatCannotProbe(t *testing.T) {
	simulate(t, 3, func(s *site) {
		s.hosts[0].setUplink(unplugged)
		s.after(2*time.Second, firstFailed)
		s.hosts[0].setUplink(hostnet.Uplink{Bridge: true, Device: "eth1", Access: hostnet.Access{Index: -1}})
		s.after(4*time.Second, allHealthy)
	})
}

func TestLibvirtNetworkOutlivesLibvirt(t *testing.T) {
	simulate(t, 3, func(s *site) {
		h1 := s.hosts[0]
		s.do(func() { h1.libvirtErr = errors.New("libvirt is down") })
		s.stays(2*time.Minute, "healthy healthy -")
		h1.setUplink(unplugged)
		s.after(2*time.Second, "failed healthy -")

		h1.stop()
		h1.start()
		s.stays(time.Minute, "failed healthy -")
	}, func(s *site) { s.nics = []hostnet.NIC{{Bridge: "br7", LibvirtNetwork: "lan"}} })
}

func TestSampleAndNewUsersArePublishedImmediately(t *testing.T) {
	w, h := idleWorker()
	w.sample(t.Context())
	if got := h.table.Parts(); len(got) != 1 || got[0].Health != core.HealthOK {
		t.Fatalf("got %+v, want a healthy network", got)
	}
	w.setUsers(users{guests: []string{"g1"}})
	if got := h.table.Parts()[0].Guests; len(got) != 1 {
		t.Errorf("got the guests %v, want g1", got)
	}
}

func TestNothingIsPublishedUntilLibvirtNamesTheBridge(t *testing.T) {
	w, h := idleWorker()
	w.bridge, h.libvirtErr = "", errors.New("libvirt is down")
	w.findBridge(t.Context(), h, "lan")
	w.setUsers(users{guests: []string{"g1"}})
	w.sample(t.Context())
	if got := h.table.Parts(); len(got) > 0 {
		t.Errorf("got %+v, want no report", got)
	}
}

func TestFirstUplinkInheritsNoFailure(t *testing.T) {
	w, h := idleWorker()
	w.device, h.uplink = "", hostnet.Uplink{Bridge: true, Problem: "no uplink"}
	for range failedSamples {
		w.sample(t.Context())
	}
	h.uplink = plugged
	w.sample(t.Context())
	if got := h.table.Parts(); len(got) != 1 || got[0].Health != core.HealthOK {
		t.Errorf("got %+v, want a healthy network", got)
	}
}

func TestSampleAnswersEchoRequests(t *testing.T) {
	w, h := idleWorker()
	w.connect(plugged.Access)
	asker, _ := h.openWire(plugged.Access)
	asker.send(w.wire.address(), echoRequest)
	w.sample(t.Context())
	if got := asker.echoes(w.wire.address()); got != 1 {
		t.Errorf("got %d replies, want 1", got)
	}
}

func TestOnlyANewWireRestartsTheQuickSurveys(t *testing.T) {
	for index, want := range map[int]bool{-1: false, 0: false, 1: true} {
		w, _ := idleWorker()
		w.unconnected = quickSurveys
		w.connect(hostnet.Access{Index: index})
		if got := w.surveyIsDue(); got != want {
			t.Errorf("device %d: got a survey: %t, want %t", index, got, want)
		}
	}
}

func TestNetworkIsWithdrawnOnce(t *testing.T) {
	w, h := idleWorker()
	w.sample(t.Context())
	w.withdraw()
	h.table.Set(core.Part{Kind: core.NetworkPart, Name: w.name})
	w.withdraw()
	if got := h.table.Parts(); len(got) != 1 {
		t.Errorf("got %+v, want the later report to remain", got)
	}
}

func TestStopWaitsForASampleAndClosesAllSockets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idle, h := idleWorker()
		var finished atomic.Bool
		idle.readUplink = func(context.Context, string, int) (hostnet.Uplink, error) {
			time.Sleep(time.Second)
			finished.Store(true)
			return plugged, nil
		}
		w := startWorker(t.Context(), idle.Config, idle.devices, h, idle.name, idle.users)
		synctest.Wait()
		w.mu.Lock()
		w.device = "eth1"
		w.observeClients()
		w.mu.Unlock()

		w.stop()
		if open := len(h.site.wires) + h.site.watchers; open > 0 || !finished.Load() {
			t.Errorf("got %d sockets and a finished sample: %t, want 0 and true", open, finished.Load())
		}
	})
}

func TestDoubtDoesNotKeepAFailureOnRecord(t *testing.T) {
	w, h := idleWorker()
	h.site.hosts, w.judge.unreached = []*fakeHost{h}, true
	h.table.Set(core.Part{Kind: core.NetworkPart, Name: w.name, Health: core.HealthFailed})
	for _, want := range []string{"healthy", "unknown"} {
		w.sample(t.Context())
		if got := h.site.healths(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestOperatorClearsAVerdictOnce(t *testing.T) {
	simulate(t, 3, func(s *site) {
		h1 := s.hosts[0]
		h1.setSilent(true)
		s.after(7*time.Second, firstFailed)
		s.do(func() { s.cleared = time.Now() })
		s.after(10*time.Second, "unknown healthy healthy")

		h1.setSilent(false)
		s.after(4*time.Second, allHealthy)
		h1.setSilent(true)
		s.after(7*time.Second, firstFailed)
		h1.stop()
		h1.start()
		s.stays(10*time.Second, firstFailed)
	})
}
