package sim

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// timed returns a schedule with two guests, each of which has its replica on the other's host.
func timed(mode core.Mode, faults ...Fault) Schedule {
	const epoch = 100 * time.Millisecond
	s := Schedule{
		Seed: 1, Timed: true, Hosts: 3, Managers: 3, Second: true, Seasoned: true, Latency: time.Millisecond,
		VMs: []VM{{Primary: 0, Pinned: 1, Mode: mode, Epoch: epoch}, {Primary: 1, Pinned: 0, Mode: mode, Epoch: epoch}},
	}
	for _, f := range faults {
		f.At += warmUp
		s.Faults, s.Calm = append(s.Faults, f), max(s.Calm, f.At+f.For+time.Second)
	}
	return s
}

func TestAvailabilityMutants(t *testing.T) {
	for mutant, faults := range map[Mutant][]Fault{
		OneWayHeartbeats:   {{Kind: Firewall, For: 2 * time.Second, Target: Primary}},
		CommitWithoutLimit: {{Kind: SlowLink, For: 20 * time.Second, Target: Primary}},
		GuestKilledFirst:   {{Kind: OutOfMemory, Target: Backup}},
		RestoreSyncsDisk: {
			{Kind: ReplicaStall, For: 10 * time.Second, Target: Backup},
			{Kind: PowerOff, At: shortest, For: time.Second, Target: Primary},
		},
	} {
		s := timed(core.Buffer, faults...)
		if v, _ := NewWorld(nil).Run(s, NoMutant); v != nil {
			t.Errorf("without %s: got %v, want no violation:\n%s", mutant, v, story(s, NoMutant))
		}
		if v, _ := NewWorld(nil).Run(s, mutant); v == nil || v.Check != Unavailable {
			t.Errorf("with %s: got %v, want the check %q to fail", mutant, v, Unavailable)
		}
	}
}

func TestShortNetworkOutageRebootsNoGuest(t *testing.T) {
	for _, down := range []time.Duration{100 * time.Millisecond, 300 * time.Millisecond, 900 * time.Millisecond} {
		s := timed(core.ModeRestart, Fault{Kind: LinksDown, For: down, Target: Primary})
		if v, _ := NewWorld(nil).Run(s, NoMutant); v != nil {
			t.Errorf("both paths down for %v: got %v, want no violation", down, v)
		}
	}
}

// With this seed, the first leader steps down before a primary reports its sync, which takes until 2.4 s.
func TestTimedFaultsBeginAfterALostReport(t *testing.T) {
	s := Draw(9105225)
	if v, _ := NewWorld(nil).Run(s, NoMutant); v != nil {
		t.Errorf("got %v, want no violation:\n%s", v, story(s, NoMutant))
	}
}

// With this seed, the leader hears the new daemon before the other managers have withdrawn their suspicions.
func TestDaemonThatReturnsCausesNoReboot(t *testing.T) {
	s := drawTimed(5000855)
	if v, stats := NewWorld(nil).Run(s, NoMutant); v != nil || stats.Faults[KillHamgr] != 1 {
		t.Errorf("got %v, want a harmless crash of the daemon:\n%s", v, story(s, NoMutant))
	}
}
