package core

import (
	"testing"
	"time"
)

// newRescueCluster returns a cluster whose parts all work. g1 runs on h1, and has its replica on h2.
func newRescueCluster(t *testing.T, g1 Order, parts ...Part) *runningCluster {
	c := newRunningCluster(t)
	g1.Domain = "g1"
	c.only(g1)
	for _, part := range parts {
		c.report(part, HealthOK, "h1", "h2", "h3")
	}
	c.pass(time.Minute)
	return c
}

func (c *runningCluster) report(part Part, health Health, hosts ...string) {
	c.Helper()
	for _, host := range hosts {
		report := part
		report.Health = health
		switch host {
		case c.guest().Primary:
			report.Guests = []string{"g1"}
		case c.guest().Backup:
			report.Replicas = []string{"g1"}
		}
		c.commit("", report.Report(host))
	}
}

// migrates lets time pass while a live migration is copying memory.
func (c *runningCluster) migrates(d time.Duration) {
	c.Helper()
	c.failsAfter = map[string]time.Duration{"g1": time.Hour}
	c.pass(d)
	c.failsAfter = nil
}

// The monthly verification meets one unreadable sector (diskmirror.checkRead). The disk still works, and the guest has
// seen no error; otherwise its own host would ask for the failover. 16 GiB need over two minutes at 1 Gbit/s.
func TestBadSectorDoesNotCrashAMigratingGuest(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: ModeRestart, Memory: 16 << 30}, ssd)
	sector := ssd
	sector.Confined = true
	found := c.view.Now
	c.report(sector, HealthFailed, "h1")
	c.migrates(2 * time.Minute)

	for _, cmd := range c.log {
		if cmd.Kind == FailOver && !cmd.Planned {
			t.Errorf("got a working guest cut off and rebooted after %v, want its migration to finish", cmd.Time.Sub(found))
		}
	}
}

// A drain takes this guest to h3 (moveElsewhere). h2 refuses each migration (replica.prepareMove).
func TestRescueFindsAHostWithEnoughMemory(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: ModeRestart, Memory: 64 << 30}, cable)
	c.view.MemoryFree = map[string]uint64{"h2": 8 << 30, "h3": 256 << 30}
	c.report(cable, HealthFailed, "h1")
	for range 3600 {
		c.failsAfter = nil
		if c.guest().Backup == "h2" {
			c.failsAfter = map[string]time.Duration{"g1": time.Second}
		}
		c.pass(time.Second)
	}
	if p := c.guest(); p.Primary != "h3" {
		t.Errorf("got g1 on %s after an hour and %d refused moves, want h3", p.Primary, c.count("g1", MoveFailed))
	}
}

// The guest has a second interface, in a network whose switch is off for all hosts. Then its main cable breaks.
func TestFaultOfAllHostsDoesNotBlockARescue(t *testing.T) {
	second := Part{Kind: NetworkPart, Name: "br1", Device: "eth2"}
	c := newRescueCluster(t, Order{}, cable, second)
	c.report(second, HealthFailed, "h1", "h2", "h3")
	c.pass(time.Hour)
	c.report(cable, HealthFailed, "h1")
	c.pass(time.Hour)
	c.wantMoved()
}

// The switches of h1 and h2 are upgraded one after the other. The live migration takes longer than the first reboot.
func TestRescueEndsWhenItsDestinationIsWorse(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: ModeRestart, Memory: 16 << 30}, cable)
	c.report(cable, HealthFailed, "h1")
	c.migrates(90 * time.Second)
	c.report(cable, HealthOK, "h1")
	c.migrates(30 * time.Second)
	c.report(cable, HealthFailed, "h2")
	c.migrates(20 * time.Second)

	c.pass(time.Second)
	if c.guest().Primary == "h2" {
		t.Error("got g1 moved from a working network to one that had been down for 20 s, want it to stay")
	}
}
