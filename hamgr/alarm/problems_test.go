package alarm

import (
	"encoding/json"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestBackupAlarm(t *testing.T) {
	s := core.State{Protections: map[string]core.Protection{
		"web1": {Order: core.Order{Domain: "web1"},
			Owner: core.Owner{Primary: "h1", Generation: 1, Phase: core.Protected}},
	}}
	for i, step := range []struct {
		kind              core.Kind
		age, overdueAfter time.Duration
		want              string
	}{
		{core.BackupSucceeded, 48 * time.Hour, 0, ""},
		{core.BackupSucceeded, 48 * time.Hour, 36 * time.Hour, "overdue"},
		{core.BackupFailed, 0, 36 * time.Hour, "failed: no space"},
		{core.BackupSucceeded, 0, 36 * time.Hour, ""},
	} {
		c := core.Command{Kind: step.kind, Domain: "web1", Generation: 1, Cause: "no space",
			Time: time.Now().Add(-step.age), OverdueAfter: step.overdueAfter}
		check.Must(t, core.Apply(&s, uint64(i+1), c))
		n, raised := found(s)[Backup+"/web1"]
		if raised != (step.want != "") || !strings.Contains(n.Cause, step.want) {
			t.Errorf("step %d: got the alarm %q, want %q", i, n.Cause, step.want)
		}
	}
}

// web1After returns the state after web1 has been protected and the commands have been applied.
func web1After(t *testing.T, commands ...core.Command) core.State {
	s := newAgreed(t).State().Clone()
	if p := s.Protections["web1"]; p.Phase != core.Protected {
		t.Fatalf("got the phase %s for web1, want protected", p.Phase)
	}
	for _, c := range commands {
		c.Domain, c.Generation = "web1", s.Protections["web1"].Generation
		check.Must(t, core.Apply(&s, s.Index+1, c))
	}
	return s
}

func TestFailedRebootIsAProblem(t *testing.T) {
	s := web1After(t,
		core.Command{Kind: core.RebootRequested, Power: &core.Power{Time: time.Now(), Reboot: true}},
		core.Command{Kind: core.ShutDown, KeepsReboot: true},
		core.Command{Kind: core.Start},
		core.Command{Kind: core.ShutDown, Cause: "QEMU did not start"})
	if p := s.Protections["web1"]; len(problem.OfCluster(s, problem.Facts{Now: time.Now()})) == 0 {
		t.Errorf("web1 is %s after a reboot (%s), but there is no problem and no active alarm",
			p.Phase, p.Power.Abandoned)
	}
}

func TestRestartedGuestWithoutReplicaRaisesAnAlarm(t *testing.T) {
	s := web1After(t, core.Command{Kind: core.ShutDown}, core.Command{Kind: core.Start},
		core.Command{Kind: core.Restored})
	if len(notices(s, problem.Facts{Now: time.Now().Add(24 * time.Hour)})) == 0 {
		t.Errorf("web1 has been %s for a day since its start, but there is no alarm", s.Protections["web1"].Phase)
	}
}

// found returns the alarms that follow from the state alone, by ID.
func found(s core.State) map[string]Notice { return notices(s, problem.Facts{Now: time.Now()}) }

// The exported evaluations agree with the alarms, even for a status from an older node, which has no list of problems.
func TestAllViewsReportAFault(t *testing.T) {
	for id, remarks := range map[string]core.Remarks{
		Degraded + "/web1":   {Degraded: "the cause"},
		Service + "/web1":    {ProbeFailed: "the cause"},
		OlderDisks + "/web1": {OlderDisks: "the cause"},
		Diverged + "/web1":   {Diverged: []string{"h3"}},
		Copy + "/web1/h3":    {Copies: []string{"h3"}},
		Rehearsal + "/web1":  {RehearsalFailed: "the cause"},
		Mismatch + "/web1":   {Mismatch: "the cause"},
		Together + "/web1":   {Together: "the cause"},
		Backup + "/web1":     {Backups: core.BackupHistory{Failed: "the cause"}},
	} {
		s := newAgreed(t).State().Clone()
		p := s.Protections["web1"]
		p.Remarks = remarks
		s.Protections["web1"] = p
		cause := found(s)[id].Cause
		if cause == "" {
			t.Errorf("got the alarms %v, want %s with a cause", found(s), id)
		}
		status := apiv1.Status{Index: s.Index, Leader: "h1", Protections: []apiv1.ProtectionStatus{{Protection: p}}}
		status.Problems = status.Evaluate(s, time.Now())
		if health, err := status.Health(""); err != nil || health.OK || !strings.Contains(health.Text, cause) {
			t.Errorf("%s: got the health %q and %v, want %q", id, health.Text, err, cause)
		}
		e, err := core.Explain(s, core.View{
			Now: time.Now(), Alive: s.Hosts(),
			Dead:        func(string) (bool, string) { return false, "" },
			HostSilence: func(string) time.Duration { return 0 },
		}, "web1")
		if err != nil || strings.Contains(e.Next, "nothing to do") || !strings.Contains(e.Next, cause) {
			t.Errorf("%s: got the explanation %q and %v, want %q", id, e.Next, err, cause)
		}
	}
}

func TestAlarmsHaveTheSeverityOfTheirProblems(t *testing.T) {
	for kind, typ := range typeOf {
		if typ == Away { // only for a host that ran no protected guest
			typ = HostDown
		}
		if severities[typ] != kind.Severity() {
			t.Errorf("got %s for the alarm %s, want %s as for %s", severities[typ], typ, kind.Severity(), kind)
		}
	}
}

// TestSolo checks that the alarm names the guest's host, and keeps its cause while a new replica is built.
func TestSolo(t *testing.T) {
	c := newAgreed(t)
	c.about("web1", core.Command{Kind: core.GoSolo, Cause: "h2 is silent"})
	events := c.State().Events
	if n, _ := Of(events[len(events)-1]); n.text() != "hamgr.protection.solo, web1 on h1: h2 is silent" {
		t.Errorf("got %q, want the cause that h2 is silent", n.text())
	}
	c.about("web1", core.Command{Kind: core.Assign, Backup: "h3"})
	if n := found(c.State())["hamgr.protection.solo/web1"]; n.text() != "hamgr.protection.solo, web1 on h1: h3 is getting its new replica" {
		t.Errorf("got %q, want the cause that h3 is getting the new replica", n.text())
	}
}

// TestHostIsAway checks that an unreachable host raises an alarm even without a failover, unless it is drained. A
// rebooting host gets more time.
func TestHostIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alive := map[string]bool{"h1": true}
		l := &leader{
			active: map[string]Notice{}, aliveSince: map[string]time.Time{},
			alive: func(host string) bool { return alive[host] },
		}
		s := core.State{Nodes: map[string]core.Node{
			"h1": {}, "h2": {}, "h3": {Drained: true}, "h4": {Leaving: true}, "w1": {Witness: true}, "h5": {},
		}}
		down := Notice{Type: HostDown, Stage: Begins, Host: "h5"}.identified()
		l.active[down.ID] = down
		expect := func(after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			l.follow(s)
			var got []string
			for _, n := range l.lasting() {
				if n.Type == Away {
					got = append(got, n.Host)
				}
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Errorf("%v, want %v", got, want)
			}
		}

		expect(0)
		expect(awayAfter - time.Second)
		expect(time.Second, "h2")
		expect(rebootedAfter-awayAfter, "h2", "h4")
		alive["h2"] = true
		expect(time.Second, "h4")
	})
}

// TestRoom checks that a lasting capacity shortage raises an alarm, which ends with the shortage.
func TestRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, shortages := newAgreed(t), []core.Shortage{{Node: "h1", Guests: []string{"web1"}}}
		l := newLeader(c.State(), nil, func(string) bool { return true }, slog.New(slog.DiscardHandler))
		for i, want := range []int{0, 1, 0} {
			l.forecast.Store(&forecast{shortages: shortages})
			l.follow(c.State())
			if got := l.lasting(); len(got) != want || want > 0 && got[0].ID != "hamgr.host.room/h1" {
				t.Errorf("step %d: got %+v, want %d capacity alarms for h1", i, got, want)
			}
			if time.Sleep(neededAfter); want > 0 {
				shortages = nil
			}
		}
	})
}

// TestNeeded checks that an alarm is raised when guests depend on a single host for some time, and that the next leader
// does not repeat it.
func TestNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAgreed(t)
		limits := []core.Limit{
			{Nodes: []string{"h1"}, Guests: []string{"web1"}, Why: "0 of 1 managers would be alive"},
			{Nodes: []string{"h2"}},
		}
		begin := func() *leader {
			return newLeader(c.State(), nil, func(string) bool { return true }, slog.New(slog.DiscardHandler))
		}

		l := begin()
		l.forecast.Store(&forecast{limits: limits})
		l.follow(c.State())
		for _, step := range []struct {
			after time.Duration
			want  int
		}{{neededAfter - time.Second, 0}, {time.Second, 1}} {
			time.Sleep(step.after)
			l.follow(c.State())
			got := l.lasting()
			if len(got) != step.want ||
				step.want > 0 &&
					(got[0].ID != "hamgr.host.needed/h1" ||
						got[0].Cause != "web1 would not survive the failure of h1: 0 of 1 managers would be alive") {
				t.Errorf("got %+v, want %d alarms that web1 depends on h1", got, step.want)
			}
		}

		m, _ := l.nextMemo(c.State())
		text, err := json.Marshal(m)
		check.Must(t, err)

		c.must(core.Command{Kind: core.AlarmsTold, Alarms: string(text)})
		if l = begin(); len(l.lasting()) != 1 {
			t.Error("the next leader does not know it")
		}
		l.forecast.Store(&forecast{})
		if l.follow(c.State()); len(l.lasting()) > 0 {
			t.Error("it is over, and lasts")
		}
	})
}

// TestNetworkAlarm checks that a network fault is an alarm until it is repaired. A new leader first has to probe the
// network itself.
func TestNetworkAlarm(t *testing.T) {
	l := &leader{active: map[string]Notice{}, aliveSince: map[string]time.Time{}}
	var faults []core.Unfit
	known := false
	l.network = func() ([]core.Unfit, bool) { return faults, known }
	expect := func(when, want string) {
		t.Helper()
		l.follow(core.State{})
		got := ""
		for _, n := range l.lasting() {
			got += n.ID + ": " + n.Cause + "\n"
		}
		if got != want {
			t.Errorf("%s: %q, want %q", when, got, want)
		}
	}

	expect("nobody has looked", "")
	known, faults = true, []core.Unfit{{Node: "h1", Why: "UDP is closed"}, {Node: "h1", Why: "the MTU is too large"}}
	const both = "hamgr.host.network/h1: UDP is closed; the MTU is too large\n"
	expect("two faults", both)
	memo, err := json.Marshal(l.memo(core.State{}))
	check.Must(t, err)
	if got := NetworkFaults(core.State{Alarms: string(memo)}); len(got) != 1 || got[0].Node != "h1" ||
		got[0].Why != "UDP is closed; the MTU is too large" {
		t.Errorf("the other nodes know: %+v", got)
	}

	known, faults = false, nil
	expect("a new leader", both)
	known, faults = true, []core.Unfit{{Node: "h1", Why: "UDP is closed"}}
	expect("one is repaired", "hamgr.host.network/h1: UDP is closed\n")
	faults = nil
	expect("both are", "")
}

func TestDuplicateOnARemovedHostRaisesNoAlarm(t *testing.T) {
	for host, want := range map[string]int{"h2": 1, "h9": 0} {
		p := core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h1", Phase: core.Protected}}
		p.Copies = []string{host}
		s := core.State{
			Nodes: map[string]core.Node{"h1": {Name: "h1"}, "h2": {Name: "h2"}}, Protections: map[string]core.Protection{"web1": p},
		}
		if got := found(s); len(got) != want {
			t.Errorf("%s: got the alarms %v, want %d", host, got, want)
		}
	}
}

func TestStopForARevertRaisesNoAlarm(t *testing.T) {
	for _, reverts := range []bool{false, true} {
		s := web1After(t, core.Command{Kind: core.ShutDown, Reverts: reverts})
		if a, raised := From(s.Events[len(s.Events)-1]); raised == reverts {
			t.Errorf("for a revert: %t: got the alarm %+v", reverts, a)
		}
	}
}
