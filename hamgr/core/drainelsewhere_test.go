package core

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestDrainMovesAGuestToAHostThatCanRunIt(t *testing.T) {
	c := newClusterWithASmallBackupHost(t)
	plan := NewPlanner(c.State, c.view).Drain(Node{Name: "h1"})[0]
	c.drainWith(Node{Name: "h1"}, plan.Harm())
	if got := Stays(c.State, c.view, "h1"); got != nil {
		t.Errorf("got %q, although h3 can run the guest", got)
	}
	c.pass(time.Minute)
	c.wantHosts("db", "h3 h2")
	if home := c.Protections["db"].HomeHost(); plan.To != "h3" || plan.Backup != "h2" || home != "h1" {
		t.Errorf("got the plan %+v and the preferred host %q, want h3 with a replica on h2, and h1", plan, home)
	}
}

func TestDrainDoesNotMoveAGuestElsewhere(t *testing.T) {
	for name, prepare := range map[string]func(*runningCluster){
		"no host can run it": func(c *runningCluster) { c.view.MemoryFree["h3"] = 8 << 30 },
		"it is suspended":    func(c *runningCluster) { c.commit("db", Command{Kind: Suspended}) },
		"h3 has just failed": func(c *runningCluster) { c.change("db", func(p *Protection) { p.TurnedDownAt = c.view.Now }) },
		"without consent":    func(c *runningCluster) { c.drainWith(Node{Name: "h1"}, Harm{}) },
		"another guest has the turn": func(c *runningCluster) {
			c.startSync(Order{Domain: "other"}, "h3", "h2")
			c.view.Alive, c.view.Dead = []string{"h1", "h2", "h3"}, allUp.Dead
		},
	} {
		c := newClusterWithASmallBackupHost(t)
		c.drain(Node{Name: "h1"})
		prepare(c)
		if got := Decide(c.State, c.view); len(got) > 0 {
			t.Errorf("%s: got %+v, want no decision", name, got)
		}
	}
}

func TestGuestThatNoHostCanRunStays(t *testing.T) {
	c := newClusterWithASmallBackupHost(t)
	c.view.MemoryFree["h3"] = 8 << 30
	got := NewPlanner(c.State, c.view).Drain(Node{Name: "h1"})[0]
	if want := "no other host can run db: h2 has 8192 MiB"; !strings.HasPrefix(got.Stays, want) {
		t.Errorf("got %+v, want %q", got, want)
	}
	if got := NewPlanner(c.State, c.view).Drain(Node{Name: "h1", Leaving: true})[0]; got.To != "h2" {
		t.Errorf("got %+v for a host that shuts down, want an attempt to move", got)
	}
}

func TestMoveElsewhereRebootsOnlyWhileItsDrainLasts(t *testing.T) {
	for undrain, want := range map[bool]string{false: "[db]", true: "[]"} {
		c := newClusterWithASmallBackupHost(t)
		c.unmigratable = map[string]bool{"db": true}
		c.drainWith(Node{Name: "h1"}, Harm{Sync: true, Reboot: true})
		c.pass(time.Second)
		if undrain {
			c.commit("", Command{Kind: Undrain, Node: &Node{Name: "h1"}})
		}
		c.pass(time.Minute)
		if got := fmt.Sprint(c.rebooted); got != want {
			t.Errorf("undrain = %t: got the reboots %s, want %s", undrain, got, want)
		}
	}
}

func TestMoveElsewhereKeepsTheConsentOfItsDrain(t *testing.T) {
	c := newClusterWithASmallBackupHost(t)
	c.unmigratable = map[string]bool{"db": true}
	c.drainWith(Node{Name: "h1"}, Harm{Sync: true})
	c.pass(time.Minute)
	c.wantHosts("db", "h1 h3")
	c.wantHolds("hamgr drain h1 --allow-reboot db")
}

func TestWhenTheMemoryOfTheBackupHostStopsADrain(t *testing.T) {
	for name, c := range map[string]struct {
		edits []edit
		want  bool
	}{
		"the primary is drained":     {[]edit{isDrained("h1")}, true},
		"the replica has the memory": {[]edit{isDrained("h1"), inMode(Buffer)}, false},
		"a move was requested":       {[]edit{isDrained("h1"), movingTo("h3")}, false},
		"the backup host is drained": {[]edit{isDrained("h2")}, false},
		"the primary is failing":     {[]edit{isFailing("h1")}, false},
	} {
		d, p := deciderAfter(t, append([]edit{backupIsTooSmall}, c.edits...)...)
		wantEqual(t, name, d.backupCannotRun(p) != "", c.want)
	}
}

func TestMoveElsewhereNamesItsCauseAndReservesItsHost(t *testing.T) {
	for _, limited := range []bool{false, true} {
		d, p := deciderAfter(t, backupIsTooSmall, isDrained("h1"))
		want := (*Consent)(nil)
		if limited {
			d.state.Consents = map[string]Consent{"h1": {All: Harm{Sync: true, Reboot: true}}}
			want = &Consent{All: onlySync}
		}

		next := d.protected(p)
		wantEqual(t, "the command", describeDecision(next)+", "+next.Cause+", "+next.Home, "seed h3, h1 is drained, h1")
		wantEqual(t, "the consent", fmt.Sprint(next.Consent), fmt.Sprint(want))
		wantEqual(t, "reserved", d.placement.reserved["g1"], true)
	}
}

func TestGuestIsNotMovedElsewhereToAFailedPart(t *testing.T) {
	d, p := deciderAfter(t, backupIsTooSmall, isDrained("h1"), fails(stateDisk, "h3"))
	if to, found := d.otherDestination(p); found {
		t.Errorf("got the destination %s, want none", to)
	}
}
