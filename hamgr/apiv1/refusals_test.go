package apiv1

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func rulesAfter(edits ...statusEdit) (Rules, core.Protection) {
	s := assessedAfter(edits...)
	return s.newOfferer().Rules, s.Protections[0].Protection
}

// wantAnswer compares the start of a refusal's message, or else the result.
func wantAnswer(t *testing.T, name string, result any, err error, want string) {
	t.Helper()
	got := fmt.Sprint(result)
	if err != nil {
		got = AsError(err).Message
	}
	if !strings.HasPrefix(got, want) {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func upgraded(s *Status) {
	for i := range s.Nodes {
		s.Nodes[i].RunID = core.NewRunID("run")
	}
}

func withFormer(host string) statusEdit {
	return guestWith(func(p *ProtectionStatus) { p.Former = host })
}

func TestCheckRunning(t *testing.T) {
	for phase, runs := range map[core.Phase]bool{
		core.Protected: true, core.Solo: true, core.Syncing: true, core.Off: false, core.Lost: false, core.Recovering: false,
	} {
		if err := CheckRunning(core.Protection{Owner: core.Owner{Phase: phase}}); (err == nil) != runs {
			t.Errorf("%s: got %v, want it to count as running = %t", phase, err, runs)
		}
	}
}

func TestDestinationOfAGuestThatIsOff(t *testing.T) {
	for to, want := range map[string]string{"": "h2", "h3": "h3", "h9": "h9", "h1": "g is already on h1"} {
		rules, p := rulesAfter(upgraded, inPhase(core.Off), completeReplica)
		got, err := rules.MoveOff(p, to)
		wantAnswer(t, "to "+to, got, err, want)
	}
	rules, p := rulesAfter(upgraded)
	got, err := rules.MoveOff(p, "h3")
	wantAnswer(t, "it runs", got, err, "g is not off: it is protected")
}

func TestStartRules(t *testing.T) {
	type edits = []statusEdit
	off, lost, dead, stale := inPhase(core.Off), inPhase(core.Lost), hostIn(1, "silent"), withSpare(core.Spare{})
	noDisks := withPart("h1", core.StoragePart, core.HealthFailed)
	const own, replica, newest = "false", "true", "g is off, and its newest disks are on h1"
	const lostThere, noStale = "g is lost, and its newest copy is on h1", "g is lost, and has no stale replica"

	for name, c := range map[string]struct {
		edits
		rule             func(Rules, core.Protection, bool) (bool, error)
		want, losingData string
	}{
		"off":                    {edits{off, stale}, Rules.StartOff, own, own},
		"no disks, no replica":   {edits{off, noDisks}, Rules.StartOff, own, own},
		"no disks, complete":     {edits{off, noDisks, completeReplica}, Rules.StartOff, own, own},
		"no disks, stale":        {edits{off, noDisks, stale}, Rules.StartOff, "the replica of g lacks its last writes", replica},
		"dead, no replica":       {edits{off, dead}, Rules.StartOff, newest, newest},
		"dead, stale":            {edits{off, dead, stale}, Rules.StartOff, newest, replica},
		"dead, complete":         {edits{off, dead, completeReplica}, Rules.StartOff, replica, replica},
		"lost":                   {edits{lost}, Rules.StartLost, own, own},
		"lost, stale":            {edits{lost, stale}, Rules.StartLost, own, replica},
		"lost, dead":             {edits{lost, dead}, Rules.StartLost, lostThere, noStale},
		"lost in failover":       {edits{lost, withFormer("h2")}, Rules.StartLost, "g is lost, and h1 and h2 have not", noStale},
		"lost in failover, dead": {edits{lost, withFormer("h2"), dead}, Rules.StartLost, lostThere, noStale},
		"lost, both down": {
			edits{lost, dead, stale, hostIn(2, "silent")}, Rules.StartLost, lostThere, "h2 has the stale replica of g, but is silent",
		},
	} {
		rules, p := rulesAfter(c.edits...)
		for loseNewer, want := range map[bool]string{false: c.want, true: c.losingData} {
			got, err := c.rule(rules, p, loseNewer)
			wantAnswer(t, fmt.Sprintf("%s, losing newer writes = %t", name, loseNewer), got, err, want)
		}
	}
}

func TestUnprotectOfAGuestWithoutItsOwnDisks(t *testing.T) {
	const accepted, refused = "accepted", "the disks of g on h1 are not available"
	stale := withSpare(core.Spare{})
	for name, c := range map[string]struct {
		edits []statusEdit
		want  string
	}{
		"lost":                    {[]statusEdit{inPhase(core.Lost), stale}, refused},
		"off":                     {[]statusEdit{inPhase(core.Off), stale}, accepted},
		"no replica":              {[]statusEdit{inPhase(core.Lost), withFormer("h3")}, accepted},
		"it returns to that host": {[]statusEdit{inPhase(core.Lost), stale, withFormer("h2")}, accepted},
		"during a failover":       {[]statusEdit{inPhase(core.Recovering), stale, hostIn(1, "silent")}, accepted},
	} {
		rules, p := rulesAfter(c.edits...)
		wantAnswer(t, name, accepted, rules.Unprotect(p, func() bool { return false }), c.want)
	}
}
