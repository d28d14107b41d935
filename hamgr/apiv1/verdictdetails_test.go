package apiv1

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestGuestTakesItsFirstReasonOfEachSort(t *testing.T) {
	s := Status{Leader: "h1", Index: 1, Problems: []Problem{
		{Guest: "g", Missing: true, Cause: "first", Advice: "a"}, {Guest: "g", Missing: true, Cause: "second"},
		{Guest: "g", Degrades: true, Cause: "fault", Advice: "b"}, {Guest: "g", Kind: problem.Paused, Message: "paused", Advice: "c"},
	}, Protections: make([]ProtectionStatus, 1)}
	s.Protections[0].Domain = "g"
	want := guestReasons{missing: reason{true, "first", "a"}, fault: reason{true, "fault", "b"}, pause: reason{true, "paused", "c"}}
	if got := s.reasonsByGuest()["g"]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	s.Leader, want.risk.found = "", true
	if got := s.reasonsByGuest()["g"]; got != want {
		t.Errorf("without a leader: got %+v, want %+v", got, want)
	}
}

func TestPhaseText(t *testing.T) {
	for _, c := range []struct {
		phase core.Phase
		stats Stats
		want  string
	}{
		{core.Syncing, Stats{}, "syncing"},
		{core.Protected, Stats{SyncThrottle: 5}, "protected"},
		{core.Protected, Stats{SyncPercent: 5}, "protected"},
	} {
		p := ProtectionStatus{Stats: &c.stats}
		if p.Phase = c.phase; p.PhaseText() != c.want || p.slowed() != "" {
			t.Errorf("got %q and %q, want only %q", p.PhaseText(), p.slowed(), c.want)
		}
	}
}

func TestTransferShowsOnlyWhileAGuestIsOff(t *testing.T) {
	if v := assessedAfter(stoppedGuestMoves).Protections[0].Verdict; v.Condition != GuestProtected {
		t.Errorf("got %+v, want it protected", v)
	}
}

func TestTonesOfProblems(t *testing.T) {
	for kind, want := range map[problem.Kind]Tone{
		problem.Lost: ToneBad, problem.Waiting: ToneBad, problem.StartFailed: ToneBad, problem.Solo: ToneWarn,
		problem.Starting: ToneBusy, problem.HostStopping: ToneBusy, problem.Syncing: ToneBusy, problem.Recovering: ToneBusy,
	} {
		if got := toneOfProblem(Problem{Kind: kind, Severity: kind.Severity()}); got != want {
			t.Errorf("%s: got %s, want %s", kind, got, want)
		}
	}
}

func TestSummaryPutsTheWorstFindingFirst(t *testing.T) {
	s := Status{Problems: []Problem{
		{Kind: problem.Syncing, Message: "it syncs", Advice: "wait"}, {Kind: problem.Solo, Message: "it is solo", Advice: "act"},
		{Message: "a hint", Advisory: true},
	}}
	if sum := s.summarize(nil); sum.Healthy || sum.Tone != ToneWarn || sum.Next != "act" {
		t.Errorf("got %+v, want the tone and the advice of the solo guest", sum)
	}
}

func TestHostVerdictIgnoresWhatConcernsItsGuests(t *testing.T) {
	s := assessedAfter(func(s *Status) {
		s.Problems = []Problem{{Guest: "g", Host: "h1", Message: "about the guest"}}
	})
	if v := s.Nodes[0].Verdict; v.Why != "" || v.Left != nil {
		t.Errorf("got %+v, want no cause, and nothing left to move", v)
	}
	v := assessedAfter(hostLeaving(1), hostIn(1, "second-path")).Nodes[0].Verdict
	if v.Condition != HostSecondNetwork || v.Text != "second network only, stopping" {
		t.Errorf("got %+v, want the first condition, and both in the text", v)
	}
}

func TestOutageWithoutAProblemIsUnhealthy(t *testing.T) {
	s := assessedAfter(hostDrained(1), hostIn(1, "silent"))
	if h, _ := s.Health(""); h.OK || len(h.Problems) != 1 || h.Problems[0] != s.Summary.Outage {
		t.Errorf("got %+v, want the outage as the only problem", h)
	}
	s = assessedAfter(inPhase(core.Lost))
	if h, _ := s.Health(""); len(h.Problems) == 0 || h.Problems[0] == s.Summary.Outage {
		t.Errorf("got %+v, want the guest's own problem", h)
	}
}

func TestWhichCopiesADrainWaitsFor(t *testing.T) {
	guest := func(name, primary, backup, spare string, change func(*ProtectionStatus)) (p ProtectionStatus) {
		p.Domain, p.Phase, p.Primary, p.Backup, p.Spare.Node = name, core.Protected, primary, backup, spare
		change(&p)
		return p
	}
	seeds := func(p *ProtectionStatus) { p.Seed.Host = "h4" }
	s := Status{Index: 1, Leader: "h2", Nodes: []NodeStatus{{Node: core.Node{Name: "h1", Drained: true}}}, Protections: []ProtectionStatus{
		guest("own", "h1", "h2", "", seeds), guest("replica", "h2", "h1", "", seeds), guest("spare", "h2", "h3", "h1", seeds),
		guest("failed", "h1", "h2", "", func(p *ProtectionStatus) { p.Seed = core.SeedState{Host: "h4", Problem: "no space"} }),
		guest("idle", "h1", "h2", "", func(*ProtectionStatus) {}),
	}}
	d, err := WatchDrained("h1", false, nil)(s)
	if got, want := strings.Join(d.Seeds, ", "), "own: seeding its disks on h4, replica: seeding its disks on h4"; got != want || err != nil {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

func TestStoppedOn(t *testing.T) {
	for name, c := range map[string]struct {
		phase                  core.Phase
		primary, spare, keeper string
		want                   string
	}{
		"off":       {core.Off, "h1", "", "", "[g (off)]"},
		"lost":      {core.Lost, "h1", "", "", "[g (lost)]"},
		"a spare":   {core.Off, "h2", "h1", "", "[the replica of g (off)]"},
		"a keeper":  {core.Lost, "h2", "", "h1", "[the replica of g (lost)]"},
		"elsewhere": {core.Off, "h2", "h3", "h3", "[]"},
		"it runs":   {core.Solo, "h1", "", "", "[]"},
	} {
		var p ProtectionStatus
		p.Domain, p.Phase, p.Primary, p.Spare.Node, p.Keeper = "g", c.phase, c.primary, c.spare, c.keeper
		if got := fmt.Sprint(Status{Protections: []ProtectionStatus{p}}.StoppedOn("h1")); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestHostThatIsHeardDoesNotStayDown(t *testing.T) {
	if n := (NodeStatus{State: "deaf", LastHeardMS: new(time.Hour.Milliseconds())}); n.staysDown() {
		t.Errorf("got %+v as a host that stays down", n)
	}
}
