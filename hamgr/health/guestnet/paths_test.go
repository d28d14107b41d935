package guestnet

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

var (
	shared       = Findings{Heard: true}
	backupMissed = Findings{Heard: true, Backup: "h2 misses br0 true"}
)

// finds waits, and compares what h1 knows about the networks of g1.
func (s *site) finds(after time.Duration, want Findings) {
	s.t.Helper()
	time.Sleep(after)
	if got := s.hosts[0].monitor.Findings("g1", s.state().Protections["g1"].Backup); got != want {
		s.t.Fatalf("after %v: got %+v, want %+v", after, got, want)
	}
}

// split cuts the link between two switches, each of which has two hosts. All hosts stay healthy.
func split(s *site) { s.hosts[1].island, s.hosts[3].island = 1, 1 }

func TestIdleRequestsDoNotGrowWithTheGuests(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*site)
		found   Findings
		want    string // the surveys and address lookups, the requests to listen, and the broadcasts in a minute
	}{
		"a healthy network":      {func(*site) {}, shared, "0 0 0"},
		"a split network":        {split, backupMissed, "6 6 6"},
		"a filter for probes":    {func(s *site) { s.filtered = true }, shared, "146 2 2"},
		"a filter, but a client": {func(s *site) { s.filtered, s.hosts[0].serving = true, true }, shared, "146 2 2"},
		"a guest that is off":    {func(s *site) { s.g1.Phase = core.Off }, Findings{}, "0 0 0"},
	} {
		for _, clones := range []int{0, 10} {
			t.Run(fmt.Sprint(name, " with ", clones, " more guests"), func(t *testing.T) {
				simulate(t, 4, func(s *site) {
					time.Sleep(65 * time.Second)
					s.do(func() { s.requests, s.listens, s.broadcasts = 0, 0, 0 })
					s.finds(time.Minute, c.found)
					s.do(func() {
						if got := fmt.Sprint(s.requests, s.listens, s.broadcasts); got != c.want {
							t.Errorf("got the counts %s, want %s", got, c.want)
						}
					})
				}, c.prepare, func(s *site) { s.clones = clones })
			})
		}
	}
}

func TestBackupHostBehindAnotherSwitch(t *testing.T) {
	simulate(t, 4, func(s *site) {
		h1, h2 := s.hosts[0], s.hosts[1]
		s.finds(5*time.Second, shared) // One test is not enough.
		s.finds(pathInterval, backupMissed)
		s.after(0, allHealthy+" healthy")

		// A test without a result changes nothing.
		for _, change := range []func(){
			func() { h2.listenErr = errors.New("it is down") },
			func() {
				s.filtered, h1.serving, h2.island, h2.listenErr, h1.readErr = true, true, 0, nil, errors.ErrUnsupported
			},
		} {
			s.do(change)
			s.finds(broadcastInterval, backupMissed)
		}
		s.do(func() { s.filtered, h1.readErr = false, nil })
		s.finds(broadcastInterval, shared)
	}, split)
}

func TestFindingEnds(t *testing.T) {
	for name, change := range map[string]func(*site){
		"when broadcasts arrive":     func(s *site) { s.filtered, s.hosts[0].serving, s.hosts[1].island = true, true, 0 },
		"with another backup host":   func(s *site) { s.g1.Backup = "h3" },
		"when the backup host fails": func(s *site) { s.hosts[1].uplink = unplugged },
		"when this host fails":       func(s *site) { s.hosts[0].uplink = unplugged },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 4, func(s *site) {
				s.finds(15*time.Second, backupMissed)
				s.do(func() { change(s) })
				time.Sleep(pathInterval)
				if got := s.hosts[0].monitor.Findings("g1", "h2").Backup; got != "" {
					t.Errorf("got %q, want no finding", got)
				}
			}, split)
		})
	}
}

func TestNoOtherHostSharesTheNetwork(t *testing.T) {
	simulate(t, 3, func(s *site) {
		const unheard = "other hosts cannot reach it: probes from br0 do not arrive at h2; " +
			"check that the switch has this host's port in the same VLAN as theirs"
		s.finds(time.Minute, Findings{Unheard: unheard})
		s.do(func() { s.clones = 1 })
		s.finds(pathInterval, Findings{Unheard: unheard})
		s.do(func() { s.hosts[1].listenErr = errors.New("it is down") })
		s.finds(pathInterval, Findings{})
		s.do(func() { s.hosts[1].listenErr, s.hosts[2].listenErr, s.hosts[2].island = nil, nil, 1 })
		s.finds(time.Minute, shared)
	}, func(s *site) {
		s.filtered, s.hosts[0].island, s.hosts[2].listenErr = true, 1, errors.New("it has no such bridge")
		s.g1.Phase, s.g1.Backup = core.Solo, ""
	})
}

func TestStartedGuestNeedsANewBroadcast(t *testing.T) {
	simulate(t, 3, func(s *site) {
		s.finds(time.Minute, shared)
		if all, _ := s.hosts[0].monitor.workers["br0"].pathsTo("clone0", ""); all.heard {
			s.t.Error("an old broadcast confirms a guest that the worker does not know yet")
		}
		s.do(func() { s.hosts[0].island, s.clones = 1, 1 })
		time.Sleep(pathInterval)
		if s.hosts[0].monitor.Findings("clone0", "").Heard {
			s.t.Error("an old broadcast confirms the new guest")
		}
		s.do(func() { s.hosts[0].island = 0 })
		s.finds(time.Minute, shared)
	}, func(s *site) { s.filtered = true })
}

func TestOneGuestsTapDoesNotDecide(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*site)
		want    Findings
	}{
		"the only tap is detached": {func(s *site) { split(s); s.detached = "g1" }, shared},
		"one tap is detached":      {func(s *site) { split(s); s.clones, s.detached = 2, "clone0" }, backupMissed},
		"one guest is slow":        {func(s *site) { s.filtered, s.clones, s.held = true, 1, "clone0" }, shared},
		"the guest is suspended":   {func(s *site) { s.filtered, s.g1.Suspended, s.held = true, true, "g1" }, Findings{}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 4, func(s *site) {
				time.Sleep(25 * time.Second)
				for range 9 {
					s.finds(pathInterval, c.want)
				}
			}, c.prepare)
		})
	}
}

func TestOnlyTheBackupHostIsAskedAboutASecondaryVLAN(t *testing.T) {
	simulate(t, 4, func(s *site) {
		time.Sleep(65 * time.Second)
		s.do(func() { s.listens = 0 })
		s.finds(broadcastInterval, Findings{})
		s.do(func() {
			if s.listens != 2 {
				s.t.Errorf("got %d requests to listen, want one for each VLAN", s.listens)
			}
		})
	}, func(s *site) { s.filtered, s.nics[0].Port.Trunk = true, "20,30" })
}

func TestFindingsOfSeveralNetworks(t *testing.T) {
	m := New(Config{})
	m.attached["g1"] = attachment{networks: []string{"a", "b", "c", "not started", "d"}}
	for name, problem := range map[string]string{"a": "x", "b": "x", "c": "", "d": "y"} {
		p := path{heard: true, reported: problem}
		m.workers[name] = &worker{paths: map[string]path{anyHost: p, "h2": p}}
	}
	if got, want := m.Findings("g1", "h2"), (Findings{Unheard: "x", Backup: "x; it also y"}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestPingSurvivesTheLossOfItsLink(t *testing.T) {
	simulate(t, 0, func(s *site) {
		w, _ := idleWorker()
		stub := &stubWire{}
		w.wire, w.access = stub, plugged.Access
		time.AfterFunc(roundInterval/2, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.connect(hostnet.Access{})
		})
		during := w.ping(s.t.Context(), peerAddress)
		if after := w.ping(s.t.Context(), peerAddress); during || after || stub.sent != 1 {
			s.t.Errorf("got a reply or %d requests, want one request without a reply", stub.sent)
		}
	})
}
