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

// history is the dumb oracle beside Apply: it only counts.
type history struct {
	highest map[string]uint64 // generation ever seen, by domain
	winners map[string]int    // accepted commands that raised domain/generation
	frozen  State             // a deep copy of the state after the previous command
}

func (h *history) check(t *walk, before, after State, c Command) {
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
	if c.Kind == MarkLost && !c.CannotEmit && old.Phase == Protected && before.Nodes[old.Backup].replicaID(old.Mode) == old.BackupRunID {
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

func TestGenerationsHaveOneWinner(t *testing.T) {
	histories := map[*walk]*history{}
	forEachStep(t, func(w *walk, before State, c Command, err error) {
		if histories[w] == nil {
			clear(histories)
			histories[w] = &history{highest: map[string]uint64{}, winners: map[string]int{}, frozen: before.Clone()}
		}
		h := histories[w]
		h.frozen.Events = h.frozen.Events[len(h.frozen.Events)-len(before.Events):]
		if !reflect.DeepEqual(before.Clone(), h.frozen) {
			w.Fatalf("%s wrote into a snapshot", c.Kind)
		}
		h.frozen = w.Clone()

		switch before.Index++; {
		case w.Index != before.Index:
			w.Fatalf("index %d after command %d", w.Index, before.Index)
		case err == nil:
			h.check(w, before, w.State, c)
		case !Refused(err):
			w.Fatalf("%v is no refusal", err)
		case !reflect.DeepEqual(before, w.State):
			w.Fatalf("%v, yet the state changed", err)
		}
	})
}

// TestDecisionsAreAccepted holds Decide against Apply: whatever the leader proposes on
// its own state is accepted, whoever is dead, and is never about a healthy primary.
func TestDecisionsAreAccepted(t *testing.T) {
	forEachStep(t, func(w *walk, _ State, _ Command, err error) {
		if err != nil {
			return
		}
		dead := map[string]bool{"h1": w.oneIn(3), "h2": w.oneIn(3), "h3": w.oneIn(3)}
		lapsed, silence := w.oneIn(2), oneOf(w, 0, time.Second, 20*time.Second)
		v := View{Now: time.Unix(1000, 0), Dead: func(n string) (bool, string) { return dead[n], "dead" },
			HostSilence:  func(string) time.Duration { return silence },
			LeaseExpired: func(n string) bool { return dead[n] && lapsed }}
		v.Alive = slices.DeleteFunc(w.Hosts(), func(n string) bool { return dead[n] })

		branch := *w
		for _, c := range Decide(w.State, v) {
			before := branch.Protections[c.Domain]
			if err := branch.apply(c); err != nil {
				w.Fatalf("decided %s, refused: %v", c.Kind, err)
			}
			after := branch.Protections[c.Domain]
			mayLeave := dead[before.Primary] || len(w.faultsOn(before, before.Primary)) > 0 || before.Chosen == after.Primary
			mayLeave = mayLeave || before.Provisional && after.Primary == before.Former
			if after.Primary != before.Primary && (!mayLeave || dead[after.Primary]) {
				w.Fatalf("%s moved %s from %s to %s, dead: %v", c.Kind, c.Domain, before.Primary, after.Primary, dead)
			}
			// What is only said of a guest may be said of one whose hosts are both dead.
			lost := after.Phase == Lost && before.Phase != Lost
			if lost && !dead[before.Primary] || after.Backup != before.Backup && dead[after.Backup] {
				w.Fatalf("decided %s for %s with dead %v", c.Kind, c.Domain, dead)
			}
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
		w := newWalk(nil, rapid.Uint64().Draw(t, "seed"))
		for range rapid.IntRange(0, 5).Draw(t, "length") {
			w.State = s
			apply(w.command())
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
				if g.Outcome == "it is already down" { // It does not survive, but the next failure is not the reason.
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
