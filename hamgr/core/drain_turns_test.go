package core

import (
	"testing"
	"time"
)

// roomForOneCopy gives g1 8 GiB of memory, and returns a view in which h3 can hold that once, but not twice.
func roomForOneCopy(c *timelineCluster) View {
	p := c.guest()
	p.Memory = 8 << 30
	c.Protections["g1"] = p
	v := allUp
	v.MemoryFree = map[string]uint64{"h3": 12 << 30}
	return v
}

func TestNoSeedEndsAFailingSeed(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	v := roomForOneCopy(c)
	c.drain(Node{Name: "h2"})
	c.expect(v, Seed)
	c.do(Command{Kind: SeedFailed, Backup: "h3", Cause: "the guest writes faster than the seed is copied"})
	c.drain(Node{Name: "h2", NoSeed: true})
	if len(Decide(c.State, v)) == 0 {
		t.Errorf("the drain with --no-seed still waits: %q", Stays(c.State, v, "h2"))
	}
}

func TestFailingHostDoesNotWaitForASeed(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	v := roomForOneCopy(c)
	c.drain(Node{Name: "h1"})
	c.expect(v, Seed)
	c.do(Command{Kind: HostReported, Report: &Report{Host: "h2", Type: "fan", Drains: true}})
	if len(Decide(c.State, v)) == 0 {
		t.Error("the replica stays on h2, which is reported as failing, although h3 has room for it")
	}
}

func TestSeedCausesNoShortage(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	v := roomForOneCopy(c)
	if got := Shortages(c.State, v); len(got) > 0 {
		t.Fatalf("got %v before the move", got)
	}
	c.do(Command{Kind: Seed, Backup: "h3", Planned: true})
	if got := Shortages(c.State, v); len(got) > 0 {
		t.Errorf("got %v, want none: h3 still has room for the guest", got)
	}
}

// The API refuses to move a suspended guest, because that cannot get another replica.
func TestSuspendedGuestKeepsItsReplica(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	c.do(Command{Kind: Seed, Backup: "h3", Planned: true}, Command{Kind: Suspended}, Command{Kind: Seeded, Backup: "h3"})
	for range 5 {
		c.do(Decide(c.State, allUp)...)
	}
	if p := c.guest(); p.Phase != Protected {
		t.Errorf("the guest is %s: %s", p.Phase, next(c.State, allUp, p))
	}
}

func TestDrainStopsChangingItsSeedHost(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	c.addHost("h4")
	v := allUp
	v.Alive, v.Now = []string{"h1", "h2", "h3", "h4"}, time.Unix(1000, 0)
	c.drain(Node{Name: "h1"})
	var hosts []string
	for range 10 {
		c.do(Decide(c.State, v)...)
		host := c.guest().Seed.Host
		if host == "" || len(hosts) > 0 && hosts[len(hosts)-1] == host {
			return
		}
		hosts = append(hosts, host)
		c.do(Command{Kind: SeedFailed, Backup: host, Cause: "the guest writes faster than the seed is copied", Time: v.Now})
		v.Now = v.Now.Add(seedPatience)
	}
	t.Errorf("the seed was started on %v, and nothing ends that", hosts)
}
