package core

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
)

// This file has the plain versions of the functions that avoid work in large clusters, and compares the results.

func wantSame(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s:\n got %+v\nwant %+v", what, got, want)
	}
}

// wantReached fails if too few of the random clusters had the situation that a test is about.
func wantReached(t *testing.T, what string, count int) {
	t.Helper()
	if t.Logf("%s: %d", what, count); count < int(*walks)/20 {
		t.Errorf("only %d cases of %s", count, what)
	}
}

func plainCandidates(pl *placement, p Protection, except []string) []string {
	left := slices.DeleteFunc(slices.Clone(pl.nodes), func(n string) bool {
		return slices.Contains(except, n) || pl.whyNot(p, n) != ""
	})
	slices.SortStableFunc(left, func(a, b string) int {
		nearA, _ := pl.groups.near(p, a)
		nearB, _ := pl.groups.near(p, b)
		return cmp.Or(first(p.Destination, a, b), cmp.Compare(pl.handicap(p, a), pl.handicap(p, b)),
			cmp.Compare(nearA, nearB), first(p.Keeper, a, b), first(p.Seed.Host, a, b), first(p.Unfinished, a, b),
			first(p.Prefer, a, b), pl.fitDisks(p, a).compare(pl.fitDisks(p, b)), cmp.Compare(pl.replicas[a], pl.replicas[b]))
	})
	return left
}

func TestCandidatesComeInThePlainOrder(t *testing.T) {
	forEachRandomSite(t, func(r *randomSite) {
		pl := newPlacement(r.State, r.View, groupsOf(r.State, r.Now))
		for _, name := range r.guests {
			p, except := r.Protections[name], r.hosts[:anyOf(r, 0, 0, 1)]
			if r.rarely() {
				pl.promiseDisks(anyOf(r, r.hosts...), p)
			}
			got := slices.Collect(pl.candidates(&p, except))
			wantEqual(t, name, fmt.Sprint(got), fmt.Sprint(plainCandidates(pl, p, except)))
			if pl.choose(p); r.rarely() {
				pl.tally(p, -1)
			}
		}
	})
}

func TestAgendaDecidesAsThePlainRound(t *testing.T) {
	waits := func(delays map[string]Delay) map[string]Wait {
		all := map[string]Wait{}
		for name, delay := range delays {
			all[name] = delay.Wait()
		}
		return all
	}
	commands, omitted := 0, 0
	compare := func(s State, v View) {
		a := NewAgenda(s)
		got, gotDelays := a.Decide(v)
		want, wantDelays := DecideRound(s, v)
		wantSame(t, "the commands", got, want)
		wantSame(t, "the delays", waits(gotDelays), waits(wantDelays))
		commands, omitted = commands+len(got), omitted+len(s.Protections)-len(a.concerned(v))
	}
	forEachRandomSite(t, func(r *randomSite) { compare(r.State, r.View) })
	wantReached(t, "commands", commands)
	wantReached(t, "quiet guests", omitted)

	// The walks reach every field that a command can set, including those that are added later.
	forEachStep(t, func(w *walk, _ State, _ Command, err error) {
		if err != nil || !w.oneIn(3) {
			return
		}
		v := View{Now: w.Events[len(w.Events)-1].Time.Add(oneOf(w, 0, LostAfter, AloneAtMost)), Alive: w.Hosts()}
		if compare(w.State, withDead(v, oneOf(w, "", "", w.host()))); t.Failed() {
			w.Fatalf("in this walk")
		}
	})
}

func plainForecast(s State, v View, node string) forecast {
	all := s
	all.Protections = maps.Clone(s.Protections)
	return simulateFailure(s, all, v.without(node), node)
}

func plainLimits(s State, v View) (list []Limit) {
	for _, node := range s.Hosts() {
		if dead, _ := v.Dead(node); dead {
			continue
		}
		if why := whyNoDecisions(s, v.without(node), node); why != "" {
			list = mergeLimit(list, Limit{[]string{node}, unreachableGuests(s, node), why, quorumAdvice(s, v)})
			continue
		}
		d, f := decider{state: s, view: v.without(node), nodes: map[string]*host{}}, plainForecast(s, v, node)
		for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
			if p := s.Protections[name]; p.Phase == Protected && p.Primary == node && d.afterFailure(&p).Kind != FailOver {
				list = append(list, Limit{[]string{node}, []string{name}, f.forGuest(name).Outcome, ""})
			}
		}
	}
	return list
}

func TestForecastsAgreeWithThoseOfAllGuests(t *testing.T) {
	limits := 0
	forEachRandomSite(t, func(r *randomSite) {
		hosts, explained := IfHostsDie(r.State, r.View), anyOf(r, r.guests...)
		e, _ := Explain(r.State, r.View, explained)
		for i, node := range r.hosts {
			f, want := plainForecast(r.State, r.View, node), HostDeath{node, []GuestDeath{}}
			for _, name := range r.guests {
				if p := r.Protections[name]; p.Primary == node || p.replicaHost() == node || f.undecided != "" && p.Phase != Off {
					d := f.forGuest(name)
					want.Guests = append(want.Guests, GuestDeath{name, d.Outcome, d.Backup, d.Survives, d.brief})
				}
			}
			wantSame(t, "the failure of "+node, hosts[i], want)
			wantSame(t, "the explanation of "+explained, e.IfDead[i], f.forGuest(explained))
		}
		got := Limits(r.State, r.View)
		wantSame(t, "the limits", got, plainLimits(r.State, r.View))
		limits += len(got)
	})
	wantReached(t, "limits", limits)
}

func plainShortages(s State, v View) (list []Shortage) {
	hosts := slices.DeleteFunc(s.Hosts(), func(n string) bool { return !s.Nodes[n].Usable() || !v.alive(n) })
	for _, dead := range hosts {
		if short := plainShortageAfter(s, v, dead); len(hosts) >= 3 && len(short.Guests) > 0 {
			list = append(list, short)
		}
	}
	return list
}

func plainShortageAfter(s State, v View, dead string) Shortage {
	v = v.without(dead)
	asked := v
	v.Dead = func(n string) (bool, string) { return n == dead, "" }
	var pl *placement
	v.Unfit = func(p Protection, node string) (string, bool) {
		if fault, failed := s.FailedPart(p, node); failed {
			return fault.Describe(node), true
		}
		if pl.fitDisks(p, node).short {
			return "it lacks the disk space", true
		}
		return asked.unfit(p, node)
	}
	pl = newPlacement(s, v, groupsOf(s, v.Now))
	for _, p := range s.Protections {
		if p.Mode == ModeRestart && p.Primary == dead && p.Phase == Protected {
			pl.promised[p.Backup] = pl.promised[p.Backup].plus(p.memory(), 1)
		}
	}

	short := Shortage{Node: dead}
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		p := s.Protections[name]
		needsRoom := p.Backup != "" && p.Pinned == "" && (p.Mode != ModeRestart || len(p.Pools) > 0)
		if !needsRoom || p.Primary != dead && p.Backup != dead {
			continue
		}
		if p.Primary == dead {
			p.Primary = p.Backup
		}
		p.Phase, p.Backup, p.Remarks = Solo, "", Remarks{}
		if _, ok := pl.choose(p); ok {
			continue
		}
		short.Guests, short.Memory = append(short.Guests, name), short.Memory+p.Memory
		for _, node := range pl.nodes {
			_, diskless := s.FailedStorage(p, node)
			if why, _ := v.unfit(p, node); why != "" && (diskless || pl.whyNot(p, node) == "") {
				short.Unfit = fmt.Sprintf("%s cannot run %s: %s", node, name, why)
				_, short.FailedPart = s.FailedPart(p, node)
			}
		}
	}
	return short
}

func TestShortagesAgreeWithThePlainSimulation(t *testing.T) {
	short, shortcuts := 0, 0
	forEachRandomSite(t, func(r *randomSite) {
		wantSame(t, "with answers", shortages(r.State, r.View), plainShortages(r.State, r.View))
		r.Unfit = nil
		got := Shortages(r.State, r.View)
		wantSame(t, "without answers", got, plainShortages(r.State, r.View))

		short += len(got)
		losses, _ := lossesByHost(r.State)
		if l := losses["h00"]; l != nil && newPlacement(r.State, r.View, nil).surelyReplaces("h00", l) {
			shortcuts++
		}
	})
	wantReached(t, "shortages", short)
	wantReached(t, "shortcuts", shortcuts)
}
