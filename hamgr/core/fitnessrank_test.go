package core

import (
	"testing"
	"time"
)

// h2 has reported for half a minute that the disk with the replica does not respond. A rescue would refuse that host.
// A move would succeed after protocol.FlushPatience, and end the healthy copy on h1. Like a drain with two
// hosts, this one has no seed, which would wait for that disk.
func TestDrainDoesNotMoveAGuestOntoAStalledDisk(t *testing.T) {
	for name, health := range map[string]Health{"stalled": HealthStalled, "control: failed": HealthFailed} {
		t.Run(name, func(t *testing.T) {
			c := newRescueCluster(t, Order{}, ssd)
			c.report(ssd, health, "h2")
			c.pass(30 * time.Second)
			c.drainWith(Node{Name: "h1", NoSeed: true}, Harm{Sync: true})
			c.pass(5 * time.Second)
			if c.guest().Primary == "h2" {
				t.Error("got g1 moved from a healthy disk to a stalled one")
			}
		})
	}
}

func TestDrainContinuesAfterAStall(t *testing.T) {
	c := newRescueCluster(t, Order{}, ssd)
	c.report(ssd, HealthStalled, "h2")
	c.drainWith(Node{Name: "h1", NoSeed: true}, Harm{Sync: true})
	c.pass(5 * time.Second)
	c.report(ssd, HealthOK, "h2")
	c.pass(5 * time.Second)
	c.wantMoved()
}

func TestMoveIsWithdrawnWhenItsDestinationStalls(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: ModeRestart}, ssd)
	c.commit("g1", Command{Kind: Move})
	c.report(ssd, HealthStalled, "h2")
	wantEqual(t, "the decision", c.nextForGuest().Kind, MoveFailed)
}

func TestStallsThatRuleOutAMove(t *testing.T) {
	stalls := reports(ssd, HealthStalled, "h2")
	otherPool := Part{Kind: StoragePart, Name: "/pool", Health: HealthStalled}
	for name, c := range map[string]struct {
		edit
		refused bool
	}{
		"the replica's disk":       {stalls, true},
		"a disk that is only slow": {reports(ssd, HealthSlow, "h2"), false},
		"another guest's pool":     {applies(otherPool.Report("h2")), false},
		"the disk with the log":    {reports(stateDisk, HealthStalled, "h2"), false},
		"both hosts' disks":        {reports(ssd, HealthStalled, "h1", "h2"), false},
		"its own disk has died":    {seq(stalls, fails(ssd, "h1")), false},
		"its own network has died": {seq(stalls, fails(cable, "h1")), true},
	} {
		s := healthySituation(t, c.edit)
		wantEqual(t, name, s.WhyNotMoveTo(s.Protections["g1"], "h2") != "", c.refused)
	}
}
