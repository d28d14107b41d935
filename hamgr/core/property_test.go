package core

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var kinds = []Kind{Protect, Unprotect, Assign, Synced, GoSolo, FailOver, Restored, MarkLost, Restart, GiveBack, RegisterNode, WantMode, SetMode, Move, MoveFailed, Degraded, FullyProtected, Drain, Undrain, Together, Apart, ProbeFailed, ProbePassed,
	Change, Suspended, Resumed, AutostartNoted, AutostartRestored, RunsAgain, EndedAgain, HostBooted, CopyFound, CopyGone, RemoveNode, BootSpare, BootSpare, SpareGone, DisksOlder, DisksNewest, HostReported, HostReported, ReportOver, ManagersAuto, ManagersByHand}

func drawCommand(t *rapid.T, s State, tick int) Command {
	nodes := []string{"h1", "h2", "h3", "h4", ""}
	c := Command{
		Kind:   rapid.SampledFrom(kinds).Draw(t, "kind"),
		Domain: rapid.SampledFrom([]string{"g1", "g2", "g3"}).Draw(t, "domain"),
		Backup: rapid.SampledFrom(nodes).Draw(t, "backup"),
		Cause:  "because",
		Time:   time.Unix(int64(tick), 0),

		Mode:       rapid.SampledFrom([]Mode{Buffer, Checkpoint, ModeRestart}).Draw(t, "mode"),
		CannotEmit: rapid.Bool().Draw(t, "silenced"),
		Planned:    rapid.Bool().Draw(t, "planned"),
		Stopped:    rapid.Bool().Draw(t, "stopped"),

		LeavesNewer: rapid.Bool().Draw(t, "leaves newer"),
	}
	// Mostly the current generation or the one before, else nothing would ever move.
	c.Generation = s.Protections[c.Domain].Generation - uint64(rapid.SampledFrom([]int{0, 0, 0, 1, -1}).Draw(t, "behind"))
	switch c.Kind {
	case Protect:
		c.Protection = &Protection{Order: Order{Domain: c.Domain, UUID: "u" + c.Domain, Pinned: rapid.SampledFrom([]string{"", "", "h3"}).Draw(t, "pinned"), OnLoss: rapid.SampledFrom([]LossPolicy{"", OnLossRestart}).Draw(t, "policy"), Disks: rapid.Bool().Draw(t, "disks")}, Owner: Owner{Backup: c.Backup, Primary: rapid.SampledFrom(nodes).Draw(t, "primary")}}
		c.Definition = "<domain/>"
	case Change:
		c.Options, c.Definition = &Options{OnLoss: rapid.SampledFrom([]LossPolicy{"", OnLossStop, OnLossRestart}).Draw(t, "policy")}, "<domain/>"
	case Drain, Undrain, CopyFound, CopyGone, RemoveNode:
		c.Node = &Node{Name: rapid.SampledFrom([]string{"h1", "h2", "h9"}).Draw(t, "drained"), Leaving: rapid.Bool().Draw(t, "leaving")}
	case HostReported, ReportOver:
		over := c.Kind == ReportOver
		c.Report = &Report{Host: rapid.SampledFrom([]string{"h1", "h2", "h9", ""}).Draw(t, "reported"), Type: rapid.SampledFrom([]string{"fan", "disk"}).Draw(t, "trouble"), Time: c.Time, Taken: c.Time, Over: over, Drains: !over && rapid.Bool().Draw(t, "drains")}
	case RegisterNode:
		n := rapid.SampledFrom([]string{"h1", "h2", "h3"}).Draw(t, "node")
		c.Generation = uint64(rapid.IntRange(0, 20).Draw(t, "noted"))
		c.Node = &Node{Name: n, ID: "id-" + n, Addr: n + rapid.SampledFrom([]string{"", "x"}).Draw(t, "addr"),
			RunID: rapid.SampledFrom([]string{"1", "1", "1", "2"}).Draw(t, "boot")}
	}
	return c
}

// history is the dumb oracle beside Apply: it only counts.
type history struct {
	highest map[string]uint64 // generation ever seen, by domain
	winners map[string]int    // accepted commands that raised domain/generation
}

func (h *history) check(t *rapid.T, before, after State, c Command) {
	old, had := before.Protections[c.Domain]
	now, has := after.Protections[c.Domain]
	if has && now.Generation < h.highest[c.Domain] {
		t.Fatalf("%s of %s: generation went from %d back to %d", c.Kind, c.Domain, h.highest[c.Domain], now.Generation)
	}
	owner := old.Primary
	if old.Phase == Lost && old.Former != "" {
		owner = old.Former
	}
	if e := after.Ended[c.Domain]; had && !has && (e.Primary != owner || e.Generation != old.Generation || e.UUID != old.UUID) {
		t.Fatalf("%s ended as %+v and is remembered as %+v", c.Domain, old, e)
	}
	if c.Kind == FailOver && old.Mode != ModeRestart && before.Nodes[old.Backup].RunID != old.BackupRunID {
		t.Fatalf("%s was given to %s, where hamgr was restarted: %+v", c.Domain, old.Backup, old)
	}
	if c.Kind == MarkLost && !c.CannotEmit && old.Phase == Protected && before.Nodes[old.Backup].RunID == old.BackupRunID {
		t.Fatalf("%s was given up, and has a replica: %+v", c.Domain, old)
	}
	if c.Kind == FailOver && !c.CannotEmit && (old.Mode != Buffer && old.Mode != ModeRestart || old.WantedMode != "") {
		t.Fatalf("%s was taken over while it could emit: %+v", c.Domain, old)
	}
	if had && has && old.Primary != now.Primary {
		if after.OwnersIndex != after.Index {
			t.Fatalf("%s of %s: the owner changed, and hosts that have not heard of that get leases", c.Kind, c.Domain)
		}
		if c.Kind == Restart && !old.Stopped && !(c.CannotEmit && old.OutputFenced) {
			t.Fatalf("%s was started on %s while it could emit on %s: %+v", c.Domain, now.Primary, old.Primary, old)
		}
	}
	if c.Kind == Restart && old.OnLoss != OnLossRestart && now.Primary != old.Primary {
		t.Fatalf("%s was started on %s, and nobody wants that: %+v", c.Domain, now.Primary, old)
	}
	if c.Kind == Restart && old.Disks && old.Former != "" {
		t.Fatalf("%s was started on %s, and %s may have newer disks: %+v", c.Domain, now.Primary, old.Former, old)
	}
	if has && !had && now.Generation <= h.highest[c.Domain] {
		t.Fatalf("%s protected again with a used generation %d", c.Domain, now.Generation)
	}
	if has {
		h.highest[c.Domain] = now.Generation
	}
	if had && has && (old.Primary != now.Primary || old.Backup != now.Backup) && now.Generation == old.Generation {
		t.Fatalf("%s of %s moved without a new generation: %+v to %+v", c.Kind, c.Domain, old, now)
	}
	if had && (!has || now.Generation != old.Generation) {
		key := fmt.Sprintf("%s/%d", c.Domain, old.Generation)
		if h.winners[key]++; h.winners[key] > 1 {
			t.Fatalf("two commands won on %s", key)
		}
	}
}

func checkState(t *rapid.T, s State) {
	for name, p := range s.Protections {
		hasBackup := p.Phase == Syncing || p.Phase == Protected
		switch {
		case name != p.Domain:
			t.Fatalf("%q is kept under %q", p.Domain, name)
		case p.Primary == "" || p.Primary == p.Backup:
			t.Fatalf("%s: primary %q, backup %q", name, p.Primary, p.Backup)
		case hasBackup != (p.Backup != ""):
			t.Fatalf("%s is %s with backup %q", name, p.Phase, p.Backup)
		case p.Pinned != "" && p.Backup != "" && p.Backup != p.Pinned:
			t.Fatalf("%s is pinned to %s, its backup is %s", name, p.Pinned, p.Backup)
		case p.WantedMode != "" && !hasBackup || p.WantedMode == p.Mode:
			t.Fatalf("%s is %s in mode %q, to be %q", name, p.Phase, p.Mode, p.WantedMode)
		case p.Former != "" && (p.Former == p.Primary || p.Phase != Recovering && p.Phase != Lost):
			t.Fatalf("%s is %s on %s, and %s keeps a copy", name, p.Phase, p.Primary, p.Former)
		case p.NotStarted && !p.ColdStart && p.Phase != Lost:
			t.Fatalf("%s is %s on %s, which would take it for an old copy", name, p.Phase, p.Primary)
		case p.Spare.Node != "" && (p.Mode != ModeRestart || p.Phase == Protected):
			t.Fatalf("%s is %s in mode %s, and has an older copy on %s", name, p.Phase, p.Mode, p.Spare.Node)
		case p.Moving && p.Phase != Protected:
			t.Fatalf("%s is %s and to move", name, p.Phase)
		case p.Generation == 0:
			t.Fatalf("%s has generation 0", name)
		}
	}
	reported := 0
	for name, n := range s.Nodes {
		if drains := slices.ContainsFunc(s.Reports, func(r Report) bool { return r.Host == name && r.Drains }); n.Reported != drains || drains && !n.Drained {
			t.Fatalf("%+v is drained for %+v", n, s.Reports)
		}
		if n.Reported {
			reported++
		}
	}
	if reported > 1 {
		t.Fatalf("%d hosts are drained as monitors have reported them", reported)
	}
	if len(s.Events) > eventsKept {
		t.Fatalf("%d events kept", len(s.Events))
	}
}

func encode(t *rapid.T, s State) string {
	b, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestGenerationsHaveOneWinner(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s State
		h := &history{highest: map[string]uint64{}, winners: map[string]int{}}
		for i := range rapid.IntRange(1, 150).Draw(t, "length") {
			before, frozen := s, encode(t, s)
			c := drawCommand(t, s, i)
			err := Apply(&s, uint64(i+1), c)
			if encode(t, before) != frozen {
				t.Fatalf("%s wrote into a snapshot", c.Kind)
			}
			if err != nil {
				if !Refused(err) {
					t.Fatalf("%v is no refusal", err)
				}
				if before.Index = s.Index; encode(t, before) != encode(t, s) {
					t.Fatalf("%v, yet the state changed", err)
				}
			}
			if s.Index != uint64(i+1) {
				t.Fatalf("index %d after command %d", s.Index, i+1)
			}
			checkState(t, s)
			if err == nil {
				h.check(t, before, s, c)
			}
		}
	})
}

// TestDecisionsAreAccepted holds Decide against Apply: whatever the leader proposes on
// its own state is accepted, whoever is dead, and is never about a healthy primary.
func TestDecisionsAreAccepted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s State
		for i := range rapid.IntRange(10, 80).Draw(t, "length") {
			_ = Apply(&s, uint64(i+1), drawCommand(t, s, i))
		}
		dead := map[string]bool{}
		for _, n := range []string{"h1", "h2", "h3"} {
			dead[n] = rapid.Bool().Draw(t, n+" dead")
		}
		lapsed := rapid.Bool().Draw(t, "lapsed")
		silence := time.Duration(rapid.SampledFrom([]int{0, 1, 20}).Draw(t, "silence")) * time.Second
		v := View{Now: time.Unix(1000, 0), Dead: func(n string) (bool, string) { return dead[n], "dead" },
			HostSilence:  func(string) time.Duration { return silence },
			LeaseExpired: func(n string) bool { return dead[n] && lapsed }}
		for n := range s.Nodes {
			if !dead[n] {
				v.Alive = append(v.Alive, n)
			}
		}
		for _, c := range Decide(s, v) {
			before := s.Protections[c.Domain]
			if err := Apply(&s, s.Index+1, c); err != nil {
				t.Fatalf("decided %+v, refused: %v", c, err)
			}
			after := s.Protections[c.Domain]
			if after.Primary != before.Primary && (!dead[before.Primary] || dead[after.Primary]) {
				t.Fatalf("moved %s from %s to %s, dead: %v", c.Domain, before.Primary, after.Primary, dead)
			}
			// What is only said of a guest may be said of one whose hosts are both dead.
			lost := after.Phase == Lost && before.Phase != Lost
			if lost && !dead[before.Primary] || after.Backup != before.Backup && dead[after.Backup] {
				t.Fatalf("decided %+v with dead %v", c, dead)
			}
			checkState(t, s)
		}
	})
}

// TestLimits: what is said of the next failure is what IfHostsDie says of each guest that counts as protected.
func TestLimits(t *testing.T) {
	limited := 0
	rapid.Check(t, func(t *rapid.T) {
		s := State{Managers: map[string]string{}}
		apply := func(c Command) { _ = Apply(&s, s.Index+1, c) }
		for _, n := range []string{"h1", "h2", "h3", "h4"} {
			apply(Command{Kind: RegisterNode, Node: &Node{Name: n, ID: n, Addr: n, RunID: "1"}})
		}
		for _, g := range []string{"g1", "g2", "g3"} {
			host := rapid.SampledFrom([]string{"h1", "h2", "h3"})
			p := Protection{Order: Order{Domain: g, UUID: g, Mode: rapid.SampledFrom([]Mode{Buffer, Checkpoint}).Draw(t, "mode")}, Owner: Owner{Primary: host.Draw(t, "primary"), Backup: host.Draw(t, "backup")}}
			apply(Command{Kind: Protect, Domain: g, Protection: &p})
			apply(Command{Kind: Synced, Domain: g, Generation: s.Protections[g].Generation})
		}
		for i := range rapid.IntRange(0, 5).Draw(t, "length") {
			apply(drawCommand(t, s, i))
		}
		v := View{Now: time.Unix(1000, 0), HostSilence: func(string) time.Duration { return 0 }}
		dead := map[string]bool{}
		for n := range s.Nodes {
			if dead[n] = rapid.IntRange(0, 4).Draw(t, n+" dead") == 0; !dead[n] {
				v.Alive = append(v.Alive, n)
			}
			if rapid.Bool().Draw(t, n+" votes") {
				s.Managers[n] = n
			}
		}
		v.Dead = func(n string) (bool, string) { return dead[n], "dead" }
		found := map[string]bool{}
		for _, l := range Limits(s, v) {
			for _, g := range l.Guests {
				for _, n := range l.Nodes {
					found[g+" without "+n] = true
				}
			}
		}
		for _, host := range IfHostsDie(s, v) {
			for _, g := range host.Guests {
				if s.Protections[g.Domain].Phase != Protected || dead[host.Node] || len(s.Nodes) < 2 {
					continue
				}
				if limit := found[g.Domain+" without "+host.Node]; limit == g.Survives {
					t.Fatalf("%s without %s: %s; and it is a limit: %v", g.Domain, host.Node, g.Outcome, limit)
				}
				limited++
			}
		}
	})
	if limited < 20 {
		t.Errorf("%d guests only were protected", limited)
	}
}

func TestCloneSharesNothing(t *testing.T) {
	s := State{Nodes: map[string]Node{"h1": {}}, Events: []Event{{Index: 1}}, Ended: map[string]Ended{"g": {}},
		Protections: map[string]Protection{"g": {Remarks: Remarks{Refused: map[string]string{"h2": "x"}}}}}
	c := s.Clone()
	c.Nodes["h2"], c.Events[0].Index, c.Ended["x"] = Node{}, 2, Ended{}
	c.Protections["g"].Refused["h2"] = "y"
	if len(s.Nodes) != 1 || len(s.Ended) != 1 || s.Events[0].Index != 1 || s.Protections["g"].Refused["h2"] != "x" {
		t.Fatalf("the original changed: %+v", s)
	}
}

// TestTheOldestEndIsForgotten, and no other.
func TestTheOldestEndIsForgotten(t *testing.T) {
	s := State{Nodes: map[string]Node{"h1": {}}}
	domain := func(i int) string { return fmt.Sprintf("g%d", i) }
	for i := range endedKept + 2 {
		p := Protection{Order: Order{Domain: domain(i), UUID: domain(i)}, Owner: Owner{Primary: "h1"}}
		for _, c := range []Command{{Kind: Protect, Protection: &p}, {Kind: Unprotect, Domain: p.Domain}} {
			if err := Apply(&s, s.Index+1, c); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, ok := s.Ended[domain(1)]; ok || len(s.Ended) != endedKept || s.Ended[domain(2)].Primary != "h1" {
		t.Fatalf("%d are remembered", len(s.Ended))
	}
}

// TestStoredState: a state that the first release has stored, with every field that it had, is read whole, and is written as it was.
func TestStoredState(t *testing.T) {
	stored, err := os.ReadFile("testdata/state-1.json")
	if err != nil {
		t.Fatal(err)
	}
	var s State
	if err := json.Unmarshal(stored, &s); err != nil {
		t.Fatal(err)
	}
	again, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	var was, is map[string]any
	if err := json.Unmarshal(stored, &was); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(again, &is); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(was, is) {
		t.Errorf("stored:\n%v\nwritten:\n%v", was, is)
	}
}
