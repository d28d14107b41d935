package core

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func exempting(traffic ...string) Command {
	return Command{Kind: Change, Options: &Options{Unbuffered: &traffic}}
}

func TestFailoverWaitsForTheLeaseUntilTheBypassIsClosed(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: Buffer})
	step := func(name string, command Command, waits bool) {
		t.Helper()
		c.commit("g1", command)
		s := c.State
		err := Apply(&s, s.Index+1, Command{Kind: FailOver, Domain: "g1", Generation: c.guest().Generation})
		if errors.Is(err, ErrUnfenced) != waits || !waits && err != nil {
			t.Fatalf("%s: got %v, want a wait for the lease: %v", name, err, waits)
		}
	}
	confirmation := func() Command { return Command{Kind: BypassClosed, Closes: c.guest().Bypass.Closing} }

	step("never set", exempting(), false)
	step("set", exempting("bfd"), true)
	step("removed", exempting(), true)
	late := confirmation()
	step("removed twice", exempting(), true)
	step("set again", exempting("vrrp"), true)
	step("removed again", exempting(), true)
	step("late confirmation", late, true)
	step("confirmed", confirmation(), false)

	step("set for a rescue", exempting("bfd"), true)
	step("revoked", Command{Kind: BypassRevoked}, true)
	step("revocation confirmed", confirmation(), false)
	step("another option", Command{Kind: Change, Options: &Options{Prefer: new("h2")}}, false)
	step("set after a revocation", exempting("bfd"), true)
}

func TestWithdrawalOfTheBypassEndsWithTheReplica(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: Buffer, Unbuffered: []string{"bfd"}})
	c.commit("g1", Command{Kind: BypassRevoked})
	c.commit("g1", Command{Kind: GoSolo})
	wantEqual(t, "the option applies again", c.guest().MayBypass(), true)
	err := Apply(&c.State, c.Index+1, Command{Kind: BypassRevoked, Domain: "g1", Generation: c.guest().Generation})
	wantEqual(t, "a revocation is refused", errors.Is(err, ErrWrongPhase), true)
	c.commit("g1", exempting())
	wantEqual(t, "the withdrawal", c.guest().Bypass, Bypass{})
}

func TestUnbufferedGuestFailsOverFromADeadDisk(t *testing.T) {
	edits := []edit{inMode(ModeRestart), applies(exempting("bfd")), harms(ssd)}
	wantNext(t, "open", "buffer all of its traffic", edits...)
	edits = append(edits, applies(Command{Kind: BypassRevoked}))
	wantNext(t, "revoked", "waiting for h1 to stop sending", edits...)
	wantNext(t, "closed", failsOverH2, append(edits, editG1(func(p *Protection) { p.Bypass.Closing = 0 }))...)
}

func TestForecastMentionsUnbufferedTraffic(t *testing.T) {
	for _, traffic := range [][]string{nil, {"bfd"}} {
		before := Protection{Order: Order{Mode: Buffer, Unbuffered: traffic}, Owner: Owner{Primary: "h1"}}
		outcome, _ := describeOutcome(before, Protection{Owner: Owner{Primary: "h2"}}, "h1")
		wantEqual(t, outcome, strings.Contains(outcome, "may repeat"), traffic != nil)
	}
}

func TestBypassReopensIfTheGuestStays(t *testing.T) {
	for name, c := range map[string]struct {
		then    []edit
		reopens bool
	}{
		"the fault clears":               {[]edit{works(cable, "h1")}, true},
		"the backup host is unreachable": {[]edit{unreachable("h2")}, true},
		"the fault lasts":                {nil, false},
		"the option is removed":          {[]edit{works(cable, "h1"), applies(exempting())}, false},
	} {
		revoked := []edit{
			applies(exempting("bfd")), fails(cable, "h1"), confirmed, leaderActs, passes(handoverPatience), leaderActs,
		}
		wantEqual(t, "revoked", healthySituation(t, revoked...).Protections["g1"].Bypass.Revoked, true)

		p := healthySituation(t, slices.Concat(revoked, c.then, []edit{leaderActs, leaderActs})...).Protections["g1"]
		wantEqual(t, name+": reopens", p.MayBypass(), c.reopens)
		wantEqual(t, name+": a failover needs no lease", p.buffersOutput(), false)
	}
}

func TestBypassReopensIfTheRebootIsNoLongerDue(t *testing.T) {
	edits := []edit{restarts, applies(exempting("bfd")), harms(hungDisk), leaderActs}
	wantNext(t, "harmed", "waiting for h1 to stop sending", edits...)
	edits = append(edits, fails(hungDisk, "h1"))
	wantNext(t, "no longer harmed", "stop buffering its exempt traffic", edits...)
	wantNext(t, "reopened", "it stays on h1", append(edits, leaderActs)...)
}

func TestBypassReopensWhileADrainAwaitsConsent(t *testing.T) {
	edits := []edit{
		restarts, applies(exempting("bfd")), harms(hungDisk), leaderActs,
		fails(hungDisk, "h1"), isLeaving("h1"), accepts("h1", Harm{}),
	}
	wantNext(t, "no longer harmed", "stop buffering its exempt traffic", edits...)
	wantNext(t, "reopened", "until an operator accepts", append(edits, leaderActs)...)
}
