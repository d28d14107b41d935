package apiv1

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
)

type statusEdit = func(*Status)

// assessedAfter returns the status of three hosts and the protected guest g on h1, whose replica is on h2.
func assessedAfter(edits ...statusEdit) Status {
	var p ProtectionStatus
	p.Domain, p.Primary, p.Backup, p.Phase, p.Disks, p.Since = "g", "h1", "h2", core.Protected, true, time.Unix(1, 0)
	s := Status{Node: "h3", Leader: "h3", Index: 1, Protections: []ProtectionStatus{p}, Parts: map[string][]core.PartRecord{}}
	for _, name := range []string{"h1", "h2", "h3"} {
		s.Nodes = append(s.Nodes, NodeStatus{Node: core.Node{Name: name}, State: "alive"})
	}
	for _, edit := range edits {
		edit(&s)
	}
	state := core.State{Nodes: map[string]core.Node{}, Protections: map[string]core.Protection{}, Parts: s.Parts}
	for _, n := range s.Nodes {
		state.Nodes[n.Name] = n.Node
	}
	for _, p := range s.Protections {
		state.Protections[p.Domain] = p.Protection
	}
	s.Problems = append(s.Problems, s.Evaluate(state, time.Unix(2, 0))...)
	s.Assess()
	return s
}

func guestWith(change func(*ProtectionStatus)) statusEdit {
	return func(s *Status) { change(&s.Protections[0]) }
}

func inPhase(phase core.Phase) statusEdit {
	return guestWith(func(p *ProtectionStatus) {
		if p.Phase, p.Reason = phase, "the reason"; phase != core.Syncing {
			p.Backup = ""
		}
	})
}

func withStats(x Stats) statusEdit { return guestWith(func(p *ProtectionStatus) { p.Stats = &x }) }

// hostIn and the functions like it take the number in the host's name.
func hostIn(host int, state string) statusEdit {
	return func(s *Status) { s.Nodes[host-1].State = state }
}
func hostDrained(host int) statusEdit { return func(s *Status) { s.Nodes[host-1].Drained = true } }
func hostLeaving(host int) statusEdit { return func(s *Status) { s.Nodes[host-1].Leaving = true } }

func withPart(host string, kind core.PartKind, health core.Health) statusEdit {
	return func(s *Status) {
		part := core.Part{Kind: kind, Name: "p", Health: health, Guests: []string{"g"}, Replicas: []string{"g"}}
		s.Parts[host] = append(s.Parts[host], core.PartRecord{Part: part})
	}
}

func leaderless(s *Status)        { s.Leader = "" }
func guestMoves(s *Status)        { s.Protections[0].Moving = true }
func guestFaulty(s *Status)       { s.Protections[0].ProbeFailed = "no answer" }
func completeReplica(s *Status)   { s.Protections[0].Spare = core.Spare{Node: "h2", Complete: true} }
func stoppedGuestMoves(s *Status) { s.Protections[0].Transfer = core.Transfer{Host: "h2", Move: true} }
func justShutDown(s *Status) {
	s.Protections[0].Spare = core.Spare{Node: "h2", Of: s.Protections[0].Since}
}
func justStarted(s *Status)         { s.Protections[0].WasOff, s.Protections[0].Starting = true, true }
func inMode(m core.Mode) statusEdit { return guestWith(func(p *ProtectionStatus) { p.Mode = m }) }
func guestAtRisk(s *Status) {
	s.Limits = []core.Limit{{Nodes: []string{"h1"}, Guests: []string{"g"}, Why: "no quorum", Do: "add a host"}}
}

func TestGuestVerdicts(t *testing.T) {
	seeds := guestWith(func(p *ProtectionStatus) { p.Seed.Host = "h3" })
	slow := withStats(Stats{Bottleneck: "link"})
	for _, c := range []struct {
		want  string // the start of condition|text|tone|why|next
		edits []statusEdit
	}{
		{"protected|protected|good||", nil},
		{"protected|protected (slowed: link)|good", []statusEdit{slow}},
		{"protected|protected|good", []statusEdit{withStats(Stats{SyncPercent: 5, SyncThrottle: 5})}},
		{"protected|", []statusEdit{seeds, guestWith(func(p *ProtectionStatus) { p.Seed.Problem = "full" })}},
		{"seeding|protected (seeding 7%)|busy|seeding its disks on h3", []statusEdit{seeds, withStats(Stats{Seed: &SeedProgress{Percent: 7}})}},
		{"moving|protected (moving)|busy", []statusEdit{seeds, guestMoves}},
		{"paused|protected (paused)|warn|g is suspended|to continue", []statusEdit{guestMoves, guestWith(func(p *ProtectionStatus) { p.Suspended = true })}},
		{"degraded|protected (degraded)|warn|", []statusEdit{guestFaulty, guestMoves}},
		{"at-risk|protected (at risk)|warn|it would not survive the failure of h1: no quorum|add a host", []statusEdit{guestFaulty, guestAtRisk}},
		{"at-risk|protected (at risk)|warn|the cluster has no leader|more than half", []statusEdit{leaderless, hostIn(3, "silent")}},
		{"at-risk|", []statusEdit{func(s *Status) { s.Index = 0 }}},
		{"syncing|syncing 40%|busy|", []statusEdit{inPhase(core.Syncing), withStats(Stats{SyncPercent: 40})}},
		{"syncing|syncing, guest throttled by 9%|", []statusEdit{inPhase(core.Syncing), withStats(Stats{SyncPercent: 40, SyncThrottle: 9})}},
		{"syncing|syncing (slowed: link)|", []statusEdit{inPhase(core.Syncing), slow}},
		{"solo|solo|warn|the reason|if this persists", []statusEdit{inPhase(core.Solo), leaderless}},
		{"off|off|quiet|the reason|", []statusEdit{inPhase(core.Off), completeReplica}},
		{"off|off (degraded)|warn|its host h1 is unreachable|bring h1 back, or power it off and run hamgr start g",
			[]statusEdit{inPhase(core.Off), completeReplica, hostIn(1, "silent")}},
		{"off|off (degraded)|warn|no other host has its disks|", []statusEdit{inPhase(core.Off)}},
		{"off|off (sending last writes)|busy|its last writes are being sent to h2|", []statusEdit{inPhase(core.Off), justShutDown}},
		{"off|starting|busy|the reason|", []statusEdit{inPhase(core.Recovering), justStarted}},
		{"solo|started (no replica yet)|busy|the reason|", []statusEdit{inPhase(core.Solo), justStarted}},
		{"solo|solo|warn|", []statusEdit{inPhase(core.Solo), justStarted, leaderless}},
		{"may-be-down|may be down (recovering)|", []statusEdit{inPhase(core.Recovering), justStarted, hostIn(1, "process-down")}},
		{"may-be-down|may be down (output blocked)|bad|its output waits for hamgr on h2, which is not running|run systemctl start hamgr on h2",
			[]statusEdit{inMode(core.Buffer), hostIn(2, "process-down"), leaderless}},
		{"may-be-down|may be down (output blocked)|bad|its output needs a lease, which h1 cannot renew without a leader|restore the quorum",
			[]statusEdit{inMode(core.Checkpoint), leaderless}},
		{"off|off (moving)|busy|it is moving to h2|", []statusEdit{inPhase(core.Off), completeReplica, stoppedGuestMoves}},
		{"off|off (degraded)|warn|", []statusEdit{inPhase(core.Off), guestFaulty}},
		{"may-be-down|may be down (on an unreachable host)|bad|h3 cannot reach h1|check that host", []statusEdit{hostIn(1, "silent")}},
		{"may-be-down|may be down (cut off from its replica)|bad|h3 cannot reach h2|check that host", []statusEdit{hostIn(2, "silent"), leaderless}},
		{"down|down (lost)|bad|the reason|run hamgr explain g", []statusEdit{inPhase(core.Lost)}},
		{"down|down (recovering)|busy|", []statusEdit{inPhase(core.Recovering)}},
		{"down|down (failed to start)|bad|it is off, because no disk|fix the cause", []statusEdit{inPhase(core.Off), guestWith(func(p *ProtectionStatus) {
			p.Refused, p.RefusedAt = map[string]string{"h1": "no disk"}, p.Since
		})}},
	} {
		s := assessedAfter(c.edits...)
		v := s.Protections[0].Verdict
		if got := fmt.Sprintf("%s|%s|%s|%s|%s", v.Condition, v.Text, v.Tone, v.Why, v.Next); !strings.HasPrefix(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
		if s.Summary.Counts[v.Condition] != 1 || len(s.Summary.Counts) != len(toneOfGuest) || v.Down() != (s.Summary.Outage != "") {
			t.Errorf("%s: got the summary %+v", c.want, s.Summary)
		}
		if h, _ := s.Health(""); h.OK != s.Summary.Healthy {
			t.Errorf("%s: got healthy = %t in the summary only", c.want, s.Summary.Healthy)
		}
	}
}

func TestVerdictKeepsWhatItsConditionHides(t *testing.T) {
	asked := guestWith(func(p *ProtectionStatus) { p.Power = core.Power{Time: time.Unix(1, 0), Reboot: true} })
	v := assessedAfter(guestFaulty, guestAtRisk, asked, hostIn(1, "silent")).Protections[0].Verdict
	if !v.AtRisk || !v.Degraded || v.Pending != "reboot" || !v.Since.IsZero() {
		t.Errorf("got %+v, want it at risk and degraded, with a pending reboot and an unknown start", v)
	}
	v = assessedAfter(inPhase(core.Solo), leaderless).Protections[0].Verdict
	if v.AtRisk || v.Degraded || v.Pending != "" || v.Since.IsZero() {
		t.Errorf("got %+v, want no remarks, and the start of its phase", v)
	}
}

// A guest that has been protected for an hour may have been degraded for a second.
func TestMarkDoesNotInheritTheAgeOfItsPhase(t *testing.T) {
	for _, edit := range []statusEdit{guestFaulty, guestAtRisk, guestMoves} {
		if v := assessedAfter(edit).Protections[0].Verdict; !v.Since.IsZero() {
			t.Errorf("got %q since %v, want an unknown start", v.Text, v.Since)
		}
	}
}

func TestHostVerdicts(t *testing.T) {
	for _, c := range []struct {
		host  int
		want  string // condition|text|tone|down guests replicas left faults
		edits []statusEdit
	}{
		{1, "up|up|good|false 1 0 [] 0", []statusEdit{withPart("h1", core.StoragePart, core.HealthOK)}},
		{2, "unknown|unknown|quiet|false 0 1 [] 0", []statusEdit{hostIn(2, "unknown")}},
		{3, "drained|drained|quiet|false 0 0 [] 0", []statusEdit{hostDrained(3)}},
		{1, "draining|draining|busy|false 1 0 [g is waiting to move] 0", []statusEdit{hostDrained(1)}},
		{2, "stopping|stopping|busy|false 0 1 [replica of g] 0", []statusEdit{hostLeaving(2)}},
		{3, "unreachable|unreachable, drained|bad|true 0 0 [] 0", []statusEdit{hostDrained(3), hostIn(3, "silent")}},
		{3, "daemon-down|daemon down|bad|true 0 0 [] 0", []statusEdit{hostIn(3, "process-down")}},
		{3, "isolated|isolated|bad|true 0 0 [] 0", []statusEdit{hostIn(3, "deaf")}},
		{3, "second-network|second network only|warn|false 0 0 [] 0", []statusEdit{hostIn(3, "second-path")}},
		{3, "faulty|storage full, drained|warn|false 0 0 [] 1", []statusEdit{hostDrained(3), withPart("h3", core.StoragePart, core.HealthFull)}},
		{3, "faulty|guest network failed|bad|false 0 0 [] 2", []statusEdit{
			withPart("h3", core.NetworkPart, core.HealthFailed), withPart("h3", core.StoragePart, core.HealthSlow),
		}},
	} {
		v := assessedAfter(c.edits...).Nodes[c.host-1].Verdict
		got := fmt.Sprintf("%s|%s|%s|%t %d %d %v %d", v.Condition, v.Text, v.Tone, v.Down, v.Guests, v.Replicas, v.Left, len(v.Faults))
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}

	hint := func(s *Status) { s.Problems = []Problem{{Host: "h1", Message: "a hint", Advisory: true}} }
	v := assessedAfter(hint, guestFaulty, hostIn(1, "silent"), withPart("h1", core.StatePart, core.HealthFull)).Nodes[0].Verdict
	if v.Why != "h1 is unreachable" || !strings.HasPrefix(v.Next, "check the host") {
		t.Errorf("got %+v, want the host's own first problem", v)
	}
}

func TestHostCountsTheReplicaOfAStoppedGuest(t *testing.T) {
	off, restarts := inPhase(core.Off), guestWith(func(p *ProtectionStatus) { p.Mode = core.ModeRestart })
	removed := func(s *Status) { s.Nodes[1].Name = "h9" }
	for name, c := range map[string]struct {
		edits []statusEdit
		want  ReplicaVerdict
	}{
		"running":      {nil, ReplicaVerdict{"h2", ReplicaComplete}},
		"restart mode": {[]statusEdit{restarts}, ReplicaVerdict{"h2", ReplicaDisks}},
		"syncing":      {[]statusEdit{inPhase(core.Syncing)}, ReplicaVerdict{"h2", ReplicaSyncing}},
		"solo":         {[]statusEdit{inPhase(core.Solo), withSpare(core.Spare{})}, ReplicaVerdict{}},
		"off":          {[]statusEdit{off, completeReplica}, ReplicaVerdict{"h2", ReplicaDisks}},
		"off, stale":   {[]statusEdit{off, withSpare(core.Spare{})}, ReplicaVerdict{"h2", ReplicaStale}},
		"off, removed": {[]statusEdit{off, completeReplica, removed}, ReplicaVerdict{}},
		"off, alone":   {[]statusEdit{off}, ReplicaVerdict{}},
	} {
		s := assessedAfter(c.edits...)
		got, count := s.Protections[0].Verdict.Replica, s.Nodes[1].Verdict.Replicas
		if got != c.want || count != strings.Count(c.want.Host, "h2") {
			t.Errorf("%s: got %+v and %d replicas on h2, want %+v", name, got, count, c.want)
		}
	}
}

func TestStoppedGuestOnFailedStorageIsDegraded(t *testing.T) {
	stoppedLongAgo := guestWith(func(p *ProtectionStatus) { p.Since = time.Time{} })
	for _, c := range []struct{ host, fatal, affects, advice string }{
		{"h1", "h2", "it affects g", "run hamgr start g"},
		{"h2", "h1", "it affects the replica of g", "its replica is unusable"},
	} {
		s := assessedAfter(inPhase(core.Off), completeReplica, stoppedLongAgo, withPart(c.host, core.StoragePart, core.HealthFailed))
		g, problems := s.Protections[0], strings.Join(DescribeProblems(s.ProblemsOf("g")), "\n")
		if g.Verdict.Text != "off (degraded)" || s.Summary.Healthy || !strings.Contains(problems, c.affects) ||
			!strings.Contains(problems, "g is off, and would not survive a failure of "+c.fatal) {
			t.Errorf("%s: got %+v and the problems %q", c.host, g.Verdict, problems)
		}
		if got := s.OffAdvice(g.Protection); !strings.HasPrefix(got, c.advice) {
			t.Errorf("%s: got the advice %q, want %q", c.host, got, c.advice)
		}
	}
}

func TestSummary(t *testing.T) {
	hint := func(s *Status) { s.Problems = []Problem{{Message: "a hint", Advisory: true}} }
	waits := guestWith(func(p *ProtectionStatus) { p.Waiting = "for h1" })
	for _, c := range []struct {
		want  string // the tone, and those of the findings
		edits []statusEdit
	}{
		{"good", nil},
		{"quiet", []statusEdit{func(s *Status) { s.Protections = nil }}},
		{"good quiet", []statusEdit{hint}},
		{"busy busy quiet", []statusEdit{hint, inPhase(core.Syncing)}},
		{"bad bad warn quiet", []statusEdit{hint, guestFaulty, hostIn(3, "silent")}},
		{"bad bad", []statusEdit{waits}},
		{"busy busy", []statusEdit{inPhase(core.Solo), justStarted}},
		{"good quiet", []statusEdit{inPhase(core.Off), justShutDown}},
		{"bad", []statusEdit{hostDrained(1), hostIn(1, "silent")}},
	} {
		sum := assessedAfter(c.edits...).Summary
		got := string(sum.Tone)
		for _, f := range sum.Findings {
			got += " " + string(f.Tone)
		}
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}

	sum := assessedAfter(inPhase(core.Solo), func(s *Status) {
		for _, name := range []string{"i", "j", "k"} {
			p := s.Protections[0]
			p.Domain = name
			s.Protections = append(s.Protections, p)
		}
	}).Summary
	if f := sum.Findings; len(f) != 1 || f[0].Kind != problem.Solo || !slices.Equal(f[0].Others, []string{"i", "j", "k"}) ||
		sum.Next != f[0].Advice || sum.Guests != 4 || sum.Counts[GuestSolo] != 4 {
		t.Errorf("got %+v, want one finding for four guests", sum)
	}
}

func TestTotalOfAFailoverExcludesTheWaitForAClient(t *testing.T) {
	var f Failover
	for what, ms := range map[string]int64{Ordered: 10, Decided: 40, Running: 30, Replied: 9000} {
		f.Add(what, time.UnixMilli(ms))
	}
	if f.Assess(); f.TotalMS != 30 {
		t.Errorf("got %v ms, want 30", f.TotalMS)
	}
}

func BenchmarkAssess(b *testing.B) {
	s := assessedAfter(func(s *Status) {
		for i := range 4000 {
			p := s.Protections[0]
			p.Domain, p.Primary, p.Backup = fmt.Sprint("g", i), fmt.Sprint("n", i%64), fmt.Sprint("n", (i+1)%64)
			s.Protections = append(s.Protections, p)
		}
		for i := range 64 {
			s.Nodes = append(s.Nodes, NodeStatus{Node: core.Node{Name: fmt.Sprint("n", i), Drained: i == 0}, State: "alive"})
		}
	})
	for b.Loop() {
		s.Assess()
	}
}

// A drained host may be down on purpose, so it has no problem that would stand for its guests.
func TestOutageOnADrainedHostIsNotHealthy(t *testing.T) {
	s := assessedAfter(hostDrained(1), hostIn(1, "silent"))
	if s.Summary.Healthy || s.Summary.Next != s.Protections[0].Verdict.Next {
		t.Errorf("got %+v, want an unhealthy cluster with the guest's next step", s.Summary)
	}
}
