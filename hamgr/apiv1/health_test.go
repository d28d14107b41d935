package apiv1

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/hamgr/core"
)

// guests is a status with one guest, web1 on h1 with its replica on h2.
func guests(phase core.Phase, change func(*Status, *ProtectionStatus)) Status {
	s := Status{Node: "h3", Leader: "h1", Index: 9, Protections: []ProtectionStatus{{Protection: core.Protection{
		Order: core.Order{Domain: "web1", UUID: "u-1"},
		Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: 1, Phase: phase},
	}}}}
	if change != nil {
		change(&s, &s.Protections[0])
	}
	return s
}

// TestHealth: a page gets the same answer as hamgr status --check.
func TestHealth(t *testing.T) {
	host := func(state string, n core.Node, warning string) func(*Status, *ProtectionStatus) {
		return func(s *Status, _ *ProtectionStatus) {
			n.Name = "h2"
			s.Nodes, s.Warning = []NodeStatus{{Node: n, State: state, Manager: true}}, warning
		}
	}
	for i, c := range []struct {
		s       Status
		all     string // what is wrong with everything; empty: all is well
		one     string // with web1
		missing int
	}{
		{s: guests(core.Protected, nil)},
		{s: guests(core.Protected, host("unknown", core.Node{}, ""))}, // a host that is no manager hears the managers alone
		{s: guests(core.Protected, host("silent", core.Node{}, "")), all: "h2 is unreachable", missing: 1},
		{s: guests(core.Protected, host("silent", core.Node{Drained: true}, ""))},
		{s: guests(core.Protected, host("silent", core.Node{Leaving: true}, "")), all: "h2 is unreachable", missing: 1}, // it was shut down, and did not come back
		{s: guests(core.Protected, host("alive", core.Node{Leaving: true}, "")), all: "h2 is shutting down or rebooting", missing: 1},
		{s: guests(core.Protected, host("silent", core.Node{Drained: true}, "no more may fail")), all: "no more may fail"},
		{s: guests(core.Protected, host("alive", core.Node{}, "no more may fail"))}, // a cluster with two managers is meant to be so
		{s: guests(core.Protected, func(s *Status, _ *ProtectionStatus) { s.Leader = "" }), all: "the cluster has no leader", one: "the cluster has no leader", missing: 1},
		{s: Status{Node: "h3", Leader: "h1"}, all: "hamgr on h3 has not loaded", one: "hamgr on h3 has not loaded", missing: 1},
		{s: guests(core.Solo, func(_ *Status, p *ProtectionStatus) { p.Reason = "no heartbeat\nfrom h2" }), all: "web1 is solo: no heartbeat from h2", one: "web1 is solo", missing: 1},
		{s: guests(core.Syncing, func(_ *Status, p *ProtectionStatus) { p.Stats = &Stats{SyncPercent: 60} }), all: "more than 50% copied", one: "50%", missing: 1},
		{s: guests(core.Syncing, func(_ *Status, p *ProtectionStatus) { p.Stats = &Stats{SyncPercent: 100} }), all: "more than 75% copied", one: "75%", missing: 1},
		{s: guests(core.Protected, func(_ *Status, p *ProtectionStatus) { p.Degraded = "no input" }), all: "web1 is degraded: no input", one: "no input"},
		{s: guests(core.Protected, func(_ *Status, p *ProtectionStatus) { p.Suspended = true }), all: "run virsh resume web1", one: "is suspended"},
		{s: guests(core.Protected, func(_ *Status, p *ProtectionStatus) { p.Stats = &Stats{Panicked: true} }), all: "virsh reset web1", one: "kernel panic"},
		{s: guests(core.Protected, func(s *Status, _ *ProtectionStatus) { s.Unprotected = []Unprotected{{Domain: "web2", Node: "h1"}} }), all: "web2 is running unprotected on h1"},
	} {
		for domain, wrong := range map[string]string{"": c.all, "web1": c.one} {
			h, err := c.s.Health(domain)
			if err != nil || h.OK != (wrong == "") || !strings.Contains(h.Text, wrong) || h.OK && h.Text != "healthy; protected guests: 1" {
				t.Errorf("%d, of %q: %+v, %v; want %q", i, domain, h, err, wrong)
			}
			if domain == "" && len(h.Missing) != c.missing {
				t.Errorf("%d: %q is missing", i, h.Missing)
			}
		}
	}
	_, err := guests(core.Protected, nil).Health("web2")
	if err == nil || err.Error() != "web2 is not protected" {
		t.Error(err)
	}
}

// TestSettled: the guests of a host that was told to reboot are protected for another moment. The next host has to wait.
func TestSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, one := WatchHealth("", SettledAfter), WatchHealth("web1", SettledAfter)
		well := guests(core.Protected, nil)
		away := guests(core.Protected, func(s *Status, _ *ProtectionStatus) {
			s.Nodes = []NodeStatus{{Node: core.Node{Name: "h2"}, State: "silent"}}
		})
		if h, _ := one(well); !h.Settled {
			t.Error("a guest that is protected needs no time")
		}
		for i, c := range []struct {
			s       Status
			settled bool
		}{{well, false}, {well, false}, {away, false}, {well, false}, {well, false}, {well, true}} {
			if h, err := all(c.s); err != nil || h.Settled != c.settled {
				t.Errorf("%d: %+v, %v", i, h, err)
			}
			time.Sleep(SettledAfter/2 + time.Millisecond)
		}
	})
}

func TestDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := []NodeStatus{{Node: core.Node{Name: "h1"}, State: "alive", Manager: true}, {Node: core.Node{Name: "h2"}, State: "alive", Manager: true}}
		on := func(phase core.Phase, primary, backup, former string) Status {
			return guests(phase, func(s *Status, p *ProtectionStatus) {
				s.Nodes, s.Leader, p.Primary, p.Backup, p.Former = hosts, "h2", primary, backup, former
			})
		}
		copies := []string{"a copy of web1"}
		for i, c := range []struct {
			s              Status
			drained, stops string
		}{
			{on(core.Protected, "h1", "h2", ""), "web1 is waiting to move", "web1 is waiting to move"},
			{on(core.Solo, "h1", "", ""), "web1 is solo", "web1 is solo"},
			{on(core.Protected, "h2", "h1", ""), "replica of web1", "replica of web1"},
			{on(core.Recovering, "h2", "", "h1"), "web1 is moving", "web1 is moving"}, // until it runs there, this node may have the only copy
			{on(core.Lost, "h2", "", "h1"), "the last copy of web1", "the last copy of web1"},
			{on(core.Lost, "h1", "", ""), "", "a copy of web1"},
			{on(core.Protected, "h2", "h3", ""), "", "a copy of web1"},
			{Status{Index: 9, Leader: "h1", Nodes: hosts}, "", "transferring cluster leadership"},
			{Status{Index: 9, Leader: "h1", Nodes: hosts[:1]}, "", "a copy of web1"}, // and nobody else could lead
		} {
			for stops, want := range map[bool]string{false: c.drained, true: c.stops} {
				d, err := WatchDrained("h1", stops, func(Status) []string { return copies })(c.s)
				if err != nil || d.Empty != (want == "") || strings.Join(d.Left, ", ") != want {
					t.Errorf("%d, stops %v: %+v, want %q", i, stops, d, want)
				}
			}
		}
		for _, c := range []struct {
			s     Status
			stops bool
			stuck bool
		}{{on(core.Solo, "h1", "", ""), true, true}, {on(core.Solo, "h1", "", ""), false, false}, {on(core.Protected, "h1", "h2", ""), true, false}} {
			watch := WatchDrained("h1", c.stops, nil)
			if d, _ := watch(c.s); d.Stuck {
				t.Errorf("%+v is stuck at once", c)
			}
			time.Sleep(StuckAfter)
			if d, _ := watch(c.s); d.Stuck != c.stuck {
				t.Errorf("%+v: %+v", c, d)
			}
		}
	})
}

func TestFirstCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		guest := func(phase core.Phase, generation uint64, backup string) ProtectionStatus {
			return guests(phase, func(_ *Status, p *ProtectionStatus) {
				p.Generation, p.Backup, p.Reason, p.Stats = generation, backup, "no heartbeat from h1", &Stats{SyncPercent: 40}
				if generation > 1 {
					p.Refused = map[string]string{"h2": "its tmpfs is full"}
				}
			}).Protections[0]
		}
		for i, c := range []struct {
			now          ProtectionStatus
			free, pinned CopyState
			cause        string
		}{
			{guest(core.Syncing, 1, "h2"), Copying, Copying, ""},
			{guest(core.Protected, 1, "h2"), CopyDone, CopyDone, ""},
			{guest(core.Recovering, 2, ""), Copying, Copying, ""}, // it was protected between two looks
			{guest(core.Lost, 2, ""), CopyLost, CopyLost, "no heartbeat from h1"},
			{guest(core.Syncing, 3, "h3"), CopyNext, CopyFailed, "its tmpfs is full"},
			{guest(core.Solo, 2, ""), Copying, CopyFailed, "its tmpfs is full"},
		} {
			for pinned, want := range map[string]CopyState{"": c.free, "h2": c.pinned} {
				watch := WatchFirstCopy(core.Protection{Order: core.Order{Pinned: pinned}, Owner: core.Owner{Generation: 1, Backup: "h2"}})
				got := watch(c.now)
				if got.State != want || got.Cause != c.cause {
					t.Errorf("%d, pinned to %q: %+v, want %s", i, pinned, got, want)
				}
				if c.now.Phase != core.Solo || pinned != "" {
					continue
				}
				if time.Sleep(NextBackupWithin); watch(c.now).State != CopyFailed {
					t.Errorf("%d: nobody takes it, and it is not undone", i)
				}
			}
		}
		if p := WatchFirstCopy(core.Protection{Owner: core.Owner{Generation: 1}})(guest(core.Syncing, 1, "h2")).Percent; p != 40 {
			t.Error(fmt.Sprint(p, " %"))
		}
	})
}

// TestNothingKnownYet: a hamgr that has only begun calls no host empty, and no protection ended.
func TestNothingKnownYet(t *testing.T) {
	begun := Status{Node: "h1", Leader: "h2"}
	_, drained := WatchDrained("h1", true, nil)(begun)
	_, guest := begun.Guest("web1")
	for _, err := range []error{drained, guest} {
		var e *Error
		if !errors.As(err, &e) || e.Code != CodeUnreachable {
			t.Error(err)
		}
	}
}

// TestFailovers: the events of a guest tell when its old host was heard last, and when it ran again.
func TestFailovers(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(1_000_000 + int64(ms)) }
	events := []core.Event{
		{Kind: core.Restored, Domain: "web1", Generation: 1, Time: at(0)}, // what it belongs to is forgotten
		{Kind: core.FailOver, Domain: "web1", Generation: 2, Node: "h1", Target: "h2", Time: at(1000), Cause: "no heartbeat from h1 for 141ms, on its second path for 120ms; suspected by 2 of 3 managers"},
		{Kind: core.FailOver, Domain: "db1", Generation: 2, Time: at(1000)},
		{Kind: core.Restored, Domain: "web1", Generation: 2, Node: "h2", Time: at(1100), Cause: "restored epoch 327 in 90 ms"},
		{Kind: core.Move, Domain: "web1", Generation: 3, Time: at(5000), Cause: "asked by alice on h1"},
		{Kind: core.FailOver, Domain: "web1", Generation: 4, Node: "h2", Target: "h3", Time: at(5020)},
		{Kind: core.FailOver, Domain: "web1", Generation: 6, Node: "h3", Target: "h1", Time: at(9000), Cause: "QEMU has ended"},
	}
	want := []string{
		"2 h1 h2 restored epoch 327 in 90 ms [{last heartbeat 880} {decided 1000} {running 1100}]",
		"4 h2 h3  [{ordered 5000} {decided 5020}]",
		"6 h3 h1  [{decided 9000}]",
	}
	got := Failovers(events, "web1")
	if len(got) != len(want) {
		t.Fatalf("%+v", got)
	}
	for i, f := range got {
		var moments []string
		for _, m := range f.Moments {
			moments = append(moments, fmt.Sprintf("{%s %d}", m.What, m.Time.UnixMilli()-1_000_000))
		}
		if text := fmt.Sprint(f.Generation, " ", f.From, " ", f.To, " ", f.Result, " ", moments); text != want[i] {
			t.Errorf("%s\nwant %s", text, want[i])
		}
	}
}

// TestLastHeartbeat: it is in the detector's own words.
func TestLastHeartbeat(t *testing.T) {
	now := time.Unix(1000, 0)
	sight := judge.New("h3", 250*time.Millisecond, time.Second)
	sight.SetPeers([]string{"h1"}, now)
	sight.Tick(now)
	for range 300 {
		now = now.Add(time.Millisecond)
		sight.Tick(now)
	}
	dead, cause := sight.Suspected("h1", []string{"h3"}, now)
	got := Failovers([]core.Event{{Kind: core.FailOver, Domain: "web1", Generation: 2, Time: now, Cause: cause}}, "web1")
	if !dead || len(got) != 1 || got[0].Moments[0] != (Moment{LastHeartbeat, time.Unix(1000, 0)}) {
		t.Errorf("%q tells %+v", cause, got)
	}
}

// TestFailoverClocks: what a host with a slow clock has seen keeps its place.
func TestFailoverClocks(t *testing.T) {
	var f Failover
	f.Add(Running, time.UnixMilli(900))
	f.Add(Decided, time.UnixMilli(1000))
	f.Add(Running, time.UnixMilli(2000))
	f.Add(Loaded, time.Time{})
	if len(f.Moments) != 2 || f.Moments[0].What != Decided || f.Moments[1] != (Moment{Running, time.UnixMilli(900)}) {
		t.Errorf("%+v", f.Moments)
	}
}

func TestGuestHasTheProblemsOfItsDevices(t *testing.T) {
	s := Status{
		Index: 1, Protections: make([]ProtectionStatus, 2),
		Problems: []Problem{{Kind: "storage", Host: "h1", Device: "sdb"}},
		Parts: map[string][]core.PartRecord{"h1": {{Part: core.Part{
			Kind: core.StoragePart, Device: "sdb", Health: core.HealthFailed, Guests: []string{"web1"},
		}}}},
	}
	for want, guest := range []string{"db1", "web1"} {
		s.Protections[want].Domain, s.Protections[want].Primary = guest, "h1"
		if got := s.ProblemsOf(guest); len(got) != want {
			t.Errorf("%s: got %v, want %d problems", guest, got, want)
		}
	}
}
