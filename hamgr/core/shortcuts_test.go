package core

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// These tests check that the shortcuts for large clusters are taken exactly when they may be. reference_test.go checks
// that they do not change the results.

// withGuestChanged returns a copy of s in which one guest is changed.
func withGuestChanged(s State, name string, change func(*Protection)) State {
	p := s.Protections[name]
	change(&p)
	s.Protections = with(s.Protections, name, p)
	return s
}

// recordingDead returns a view that lists the hosts about which it is asked.
func recordingDead(v View, asked *[]string) View {
	dead := v.Dead
	v.Dead = func(host string) (bool, string) {
		*asked = append(*asked, host)
		return dead(host)
	}
	return v
}

func TestAgendaOmitsOnlyQuietGuests(t *testing.T) {
	s, v := evenSite(8, 4) // g00000 runs on h00, and has its replica on h01. Each further guest is one host further.
	guest := func(change func(*Protection)) State { return withGuestChanged(s, "g00000", change) }
	off := func(p *Protection) { p.Phase, p.Backup = Off, "" }
	restarting := func(host string) State {
		next, n := s, s.Nodes[host]
		n.Restarting = true
		next.Nodes = with(s.Nodes, host, n)
		return next
	}
	scaled := s
	scaled.ScaleGroups = map[string]ScaleGroup{"web": {Members: []ScaleMember{{Domain: "g00002"}, {Domain: "unknown"}}}}
	grouped := withGuestChanged(guest(func(p *Protection) { p.Rescue, p.AntiAffinity = true, "a" }),
		"g00003", func(p *Protection) { p.AntiAffinity = "a" })

	for name, c := range map[string]struct {
		state State
		want  string
	}{
		"protected":                {s, ""},
		"off":                      {guest(func(p *Protection) { off(p); p.Spare = Spare{Node: "h01", Complete: true} }), ""},
		"off without a replica":    {guest(off), "g00000"},
		"syncing":                  {guest(func(p *Protection) { p.Phase = Syncing }), "g00000"},
		"unconfirmed":              {guest(func(p *Protection) { p.Provisional = true }), "g00000"},
		"paused for a time":        {guest(func(p *Protection) { p.Alone = time.Time{}.Add(-time.Hour) }), "g00000"},
		"rescued":                  {guest(func(p *Protection) { p.Rescue = true }), "g00000"},
		"moving":                   {guest(func(p *Protection) { p.Moving = true }), "g00000"},
		"its replica is gone":      {guest(func(p *Protection) { p.BackupRunID = "earlier" }), "g00000"},
		"another copy was chosen":  {guest(func(p *Protection) { off(p); p.Chosen = "h05" }), "g00000"},
		"its primary restarts":     {restarting("h00"), "g00000"},
		"its backup host restarts": {restarting("h04"), "g00003"},
		"a scale group":            {scaled, "g00002"},
		"an anti-affinity group":   {grouped, "g00000 g00003"},
		"a cycle of dependencies": {
			guest(func(p *Protection) { p.Rescue, p.After = true, []string{"g00000", "g00001"} }), "g00000 g00001",
		},
	} {
		var asked []string
		got := slices.Sorted(maps.Keys(NewAgenda(c.state).concerned(recordingDead(v, &asked))))
		wantEqual(t, name, strings.Join(got, " "), c.want)
		wantEqual(t, name+": a question about a host without a name", slices.Contains(asked, ""), false)
	}
}

func TestForecastSimulatesNothingForAGuestElsewhere(t *testing.T) {
	s, v := evenSite(8, 8)
	s = withGuestChanged(s, "g00000", func(p *Protection) { p.AntiAffinity = "a" })
	decisions := 0
	v.Released = func(string, string) bool { decisions++; return false }
	for host, simulated := range map[string]bool{"h00": true, "h05": false} {
		decisions = 0
		NewAgenda(s).forecastFor(s.Protections["g00000"], v, host)
		wantEqual(t, "the failure of "+host+" is simulated", decisions > 0, simulated)
	}
}

func TestSearchEndsAtTheFirstFlawlessHost(t *testing.T) {
	for name, c := range map[string]struct {
		pools    map[string]uint64
		full     []string
		examined string
	}{
		"disks in a pool":     {map[string]uint64{"default": gib}, nil, "h01"},
		"disks in disk_dir":   {map[string]uint64{"": gib}, nil, "h01"},
		"hosts lack memory":   {nil, []string{"h01", "h02"}, "h03"},
		"no host has the SSD": {map[string]uint64{"ssd": gib}, nil, "h01 h02 h03 h04"},
	} {
		s, v := evenSite(5, 0)
		for _, host := range c.full {
			v.MemoryFree[host] = 0
		}
		var asked []string
		readsPools, pools := false, v.Pools
		v.Pools = func(host string) []Pool { readsPools = true; return pools(host) }
		p := Protection{Order: Order{Domain: "new", Mode: Buffer, Memory: gib}, Owner: Owner{Primary: "h00"}}
		p.Pools = c.pools
		newPlacement(s, recordingDead(v, &asked), groups{}).best(p, "h00")
		wantEqual(t, name, strings.Join(slices.Compact(asked), " "), c.examined)
		wantEqual(t, name+": the pools are read", readsPools, c.pools != nil)
	}
}

func TestQuickTestForMemoryIsNeverWrong(t *testing.T) {
	s, v := evenSite(3, 0)
	v.MemoryFree = map[string]uint64{"h01": gib, "h02": 2 * gib}
	pl := newPlacement(s, v, groups{})
	for name, c := range map[string]struct {
		order Order
		host  string
		lacks bool
	}{
		"too little":   {Order{Mode: Buffer}, "h01", true},
		"enough":       {Order{Mode: Buffer}, "h02", false},
		"no report":    {Order{Mode: Buffer}, "h00", false},
		"restart mode": {Order{Mode: ModeRestart}, "h01", false},
		"huge pages":   {Order{Mode: Buffer, HugePages: HugePages{Size1G: 2}}, "h01", false},
	} {
		p := Protection{Order: c.order}
		p.Memory = 2 * gib
		wantEqual(t, name, pl.surelyLacksMemory(&p, c.host), c.lacks)
	}
}

func TestPlacementCountsSeedsAndReservations(t *testing.T) {
	s, v := evenSite(5, 1)
	s = withGuestChanged(s, "g00000", func(p *Protection) { p.Seed = SeedState{Host: "h02", Ready: true} })
	v.Alive = append(v.Alive, "h03")
	v.Unfit = func(_ Protection, host string) (string, bool) {
		return map[string]string{"h03": "no bridge"}[host], true
	}
	pl, seeded := newPlacement(s, v, groups{}), s.Protections["g00000"]
	wantEqual(t, "the order of the hosts", strings.Join(pl.byReplicas, " "), "h00 h03 h04 h01 h02")
	wantEqual(t, "the space that a complete seed needs", len(pl.fitDisks(seeded, "h02").needed), 0)

	p := seeded
	p.Domain, p.Seed = "other", SeedState{}
	wantEqual(t, "the space that a new replica needs", pl.fitDisks(p, "h04").needed[1], 40*gib)
	pl.reserveLikely(p)
	wantEqual(t, "the order after a reservation", strings.Join(pl.byReplicas, " "), "h00 h03 h01 h02 h04")
	wantEqual(t, "the further space that it then needs", len(pl.fitDisks(p, "h04").needed), 0)
}

func TestLossesListWhatOtherHostsMustTake(t *testing.T) {
	s, _ := evenSite(3, 1)
	boots := map[string]memory{"h01": {ordinary: 4 * gib}}
	replica := loss{guests: []string{"g00000"}, boots: map[string]memory{}, memory: 4 * gib, disk: 40 * gib}
	for name, c := range map[string]struct {
		change func(*Protection)
		want   *loss
	}{
		"buffer mode":   {func(*Protection) {}, &replica},
		"no replica":    {func(p *Protection) { p.Phase, p.Backup = Solo, "" }, nil},
		"pinned":        {func(p *Protection) { p.Pinned = p.Backup }, nil},
		"restart mode":  {func(p *Protection) { p.Mode = ModeRestart }, &loss{guests: replica.guests, boots: boots, disk: 40 * gib}},
		"only a boot":   {func(p *Protection) { p.Mode, p.Pools = ModeRestart, nil }, &loss{boots: boots}},
		"still syncing": {func(p *Protection) { p.Mode, p.Pools, p.Phase = ModeRestart, nil, Syncing }, nil},
	} {
		losses, members := lossesByHost(withGuestChanged(s, "g00000", c.change))
		wantSame(t, name, losses["h00"], c.want)
		wantEqual(t, name+": the number of groups", len(members), 0)
	}
}

func TestSimulationIsSkippedOnlyWithAmpleRoom(t *testing.T) {
	pools := func(list ...Pool) func(*State, *View, *loss) {
		return func(_ *State, v *View, _ *loss) { v.Pools = func(string) []Pool { return list } }
	}
	part := func(health Health) func(*State, *View, *loss) {
		return func(s *State, _ *View, _ *loss) {
			s.Parts = map[string][]PartRecord{"h01": {{Part: Part{Kind: StoragePart, Health: health}}}}
		}
	}
	for name, c := range map[string]struct {
		change func(*State, *View, *loss)
		want   bool
	}{
		"two hosts have room": {func(*State, *View, *loss) {}, true},
		"one lacks memory":    {func(_ *State, v *View, _ *loss) { v.MemoryFree["h01"] = gib }, false},
		"no report of memory": {func(_ *State, v *View, _ *loss) { v.MemoryFree = nil }, true},
		"one boots guests":    {func(_ *State, _ *View, l *loss) { l.boots = map[string]memory{"h01": {ordinary: 255 * gib}} }, false},
		"huge pages":          {func(_ *State, _ *View, l *loss) { l.hugePages = true }, false},
		"one restarts":        {func(s *State, _ *View, _ *loss) { s.Nodes["h01"] = Node{Name: "h01", Restarting: true} }, false},
		"a failed part":       {part(HealthFailed), false},
		"a healthy part":      {part(HealthOK), true},
		"no report of pools":  {pools(), true},
		"no disk_dir":         {pools(Pool{Name: "default", Free: 100 * gib}), false},
		"disk_dir is full":    {pools(Pool{Free: gib}), false},
	} {
		s, v := evenSite(3, 0)
		l := &loss{guests: []string{"a", "b"}, memory: gib, disk: gib}
		c.change(&s, &v, l)
		wantEqual(t, name, newPlacement(s, v, nil).surelyReplaces("h00", l), c.want)
	}
}

func TestSimulatedFailureLeavesThePlacementAlone(t *testing.T) {
	s, v := evenSite(3, 1)
	s = withGuestChanged(s, "g00000", func(p *Protection) { p.Phase = Syncing })
	var asked []string
	pl := newPlacement(s, recordingDead(v, &asked), nil)
	after := pl.without("h00")
	wantEqual(t, "the remaining hosts", fmt.Sprint(after.nodes, after.byReplicas), "[h01 h02] [h02 h01]")
	after.space["h01"][1]++
	wantEqual(t, "the promised space", fmt.Sprint(pl.space["h01"][1], after.space["h01"][1]), fmt.Sprint(40*gib, 40*gib+1))

	losses, members := lossesByHost(s)
	pl.shortageAfter("h00", losses["h00"], members)
	wantEqual(t, "the questions to the real view", len(asked), 0)
}

func TestSimulationIndexesEachGroupOnce(t *testing.T) {
	allocated := func(guests int) uint64 {
		s, v := evenSite(8, guests)
		s = editAll(s, func(p *Protection) { p.AntiAffinity, p.Pools = "all", map[string]uint64{"default": 1} })
		losses, members := lossesByHost(s)
		pl := newPlacement(s, v, nil)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		pl.shortageAfter("h00", losses["h00"], members)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := allocated(100), allocated(400); many > 8*few {
		t.Errorf("got %d bytes for 100 guests and %d for 400, want linear growth", few, many)
	}
}

func TestRefusedChangeOfAGuestIsNotStored(t *testing.T) {
	s, _ := evenSite(3, 1)
	refuse := ofGuest(func(_ *State, p *Protection, _ Command) (Event, bool, error) {
		p.Moving = true
		return Event{}, false, ErrWrongPhase
	})
	if _, _, err := refuse(&s, Command{Domain: "g00000", Generation: 3}); !errors.Is(err, ErrWrongPhase) || s.Protections["g00000"].Moving {
		t.Errorf("got %v and %+v, want a refusal and no change", err, s.Protections["g00000"])
	}
}

func TestEarlierStateDoesNotSeeWritesInPlace(t *testing.T) {
	for name, guests := range map[string]int{"g00000": 1, "new": 0} {
		s, _ := evenSite(3, 2)
		s.ownProtections()
		before := s.before(Command{Domain: name})
		s.put(Protection{Order: Order{Domain: name, UUID: "changed"}})
		if len(before.Protections) != guests || before.Protections[name].UUID == "changed" {
			t.Errorf("%s: got %+v, want %d unchanged guests", name, before.Protections, guests)
		}
	}
}

func TestTermsAreNotRecordedForAnUnknownGuest(t *testing.T) {
	s, _ := evenSite(3, 0)
	s.trackWork(s, Command{Kind: Move, Domain: "unknown", Consent: &Consent{}, LiveOnly: true})
	wantEqual(t, "the number of guests", len(s.Protections), 0)
}

func TestLimitsOfUnusualCommands(t *testing.T) {
	full, _ := evenSite(MaxNodes, 0)
	wantEqual(t, "the growth from a command without its node", full.CheckGrowth(Command{Kind: Admit}), nil)
	plan := &RestorePlan{Protections: make([]Protection, maxEntries+1)}
	if err := (Command{Kind: Drain, RestorePlan: plan}).CheckSize(); !errors.Is(err, ErrBadCommand) {
		t.Errorf("got %v for a large plan in a command that restores nothing, want ErrBadCommand", err)
	}
}

func TestEarlierEventsBeginWhenTheRecentOnesAreFull(t *testing.T) {
	for events, blocks := range map[int]int{eventsKept - 1: 0, eventsKept: 1} {
		s := State{Events: make([]Event, events)}
		wantEqual(t, fmt.Sprint("the blocks after ", events, " events"), len(s.earlierAfter(Command{KeepEarlier: 8})), blocks)
	}
}

func TestHistoryWithoutRecentEventsIsSorted(t *testing.T) {
	s := State{Failures: []Event{{Index: 1}, {Index: 3}}, Moves: []Event{{Index: 2}}}
	wantSame(t, "the history", s.History(), []Event{{Index: 1}, {Index: 2}, {Index: 3}})
}

func TestCloneHasItsOwnEarlierEvents(t *testing.T) {
	s := State{Earlier: [][]Event{{{Index: 1}}}}
	s.Clone().Earlier[0][0].Index = 2
	wantEqual(t, "the index of the original event", s.Earlier[0][0].Index, 1)
}

func TestOnlyAFinalFailoverWaitsForASilentBackupHost(t *testing.T) {
	s, v := evenSite(3, 1)
	v = withDead(v, "h00")
	v.Unheard = func(string) time.Duration { return time.Second }
	for function, want := range map[bool]Kind{false: FailOver, true: ""} {
		p := s.Protections["g00000"]
		p.Function = function
		d := decider{state: s, view: v, nodes: map[string]*host{}}
		wantEqual(t, fmt.Sprint("the command for a function: ", function), d.failOver(p).Kind, want)
	}
}

func TestPlannerMovesTheMemoryOfAReplica(t *testing.T) {
	s, v := evenSite(3, 1)
	delete(v.MemoryFree, "h00")
	m, was := NewPlanner(s, v), s.Protections["g00000"]
	is := was
	is.Backup = "h02"
	m.recount(was, is)
	wantSame(t, "the free memory", m.leader.placement.view.MemoryFree, map[string]uint64{"h01": 260 * gib, "h02": 252 * gib})
}

func editAll(s State, change func(*Protection)) State {
	s = s.Clone()
	for name, p := range s.Protections {
		change(&p)
		s.Protections[name] = p
	}
	return s
}
