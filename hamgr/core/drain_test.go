package core

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// situation is a cluster with g1 on h1 and its replica on h2, which a test edits directly.
type situation struct {
	State
	View
}

type edit func(*situation)

func situationAfter(t *testing.T, edits ...edit) situation {
	s := situation{newTimelineCluster(t, Buffer).State, allUp}
	s.Now = time.Unix(1000, 0)
	for _, change := range edits {
		change(&s)
	}
	return s
}

func editNode(name string, change func(*Node)) edit {
	return func(s *situation) {
		n := s.Nodes[name]
		n.Name = name
		change(&n)
		s.Nodes[name] = n
	}
}

func editGuest(name string, change func(*Protection)) edit {
	return func(s *situation) {
		p := s.Protections[name]
		p.Domain = name
		change(&p)
		s.Protections[name] = p
	}
}

func editG1(change func(*Protection)) edit { return editGuest("g1", change) }
func isDrained(name string) edit           { return editNode(name, func(n *Node) { n.Drained = true }) }
func isLeaving(name string) edit           { return editNode(name, func(n *Node) { n.Leaving = true }) }
func isFailing(name string) edit {
	return editNode(name, func(n *Node) { n.Drained, n.Reported = true, true })
}
func withUnfitH3(s *situation) { s.View = unfitH3(s.View) }
func withoutH3(s *situation)   { delete(s.Nodes, "h3") }

// otherGuest adds a guest in a phase.
func otherGuest(name, primary, backup string, phase Phase) edit {
	return editGuest(name, func(p *Protection) { p.Primary, p.Backup, p.Phase = primary, backup, phase })
}

func TestWhenADrainWaits(t *testing.T) {
	const proceeds, noHost = "", "until a host can take"
	function, pinned := editG1(func(p *Protection) { p.Function = true }), editG1(func(p *Protection) { p.Pinned = "h2" })
	moves := editG1(func(p *Protection) { p.Destination = "h2" })
	syncs := otherGuest("g2", "h1", "h2", Syncing)
	far := otherGuest("g2", "h4", "h5", Protected)
	editG2 := func(change func(*Protection)) edit { return editGuest("g2", change) }
	recent := editG2(func(p *Protection) { p.Since = time.Unix(1000, 0) })
	seeds := func(seed SeedState) edit { return editG2(func(p *Protection) { p.Seed = seed }) }
	for name, c := range map[string]struct {
		edits []edit
		want  string
	}{
		"nothing is drained":            {[]edit{withUnfitH3, syncs}, proceeds},
		"nothing is in the way":         {[]edit{isDrained("h1")}, proceeds},
		"the primary is drained":        {[]edit{isDrained("h1"), withUnfitH3}, noHost},
		"the backup host is drained":    {[]edit{isDrained("h2"), withUnfitH3}, noHost},
		"the backup host shuts down":    {[]edit{isDrained("h1"), isLeaving("h2"), withUnfitH3}, proceeds},
		"the backup host is failing":    {[]edit{isFailing("h2"), withUnfitH3}, proceeds},
		"the primary shuts down":        {[]edit{isDrained("h2"), isLeaving("h1"), withUnfitH3}, proceeds},
		"a network function":            {[]edit{isDrained("h2"), function, withUnfitH3}, proceeds},
		"a move that was requested":     {[]edit{isDrained("h1"), moves, withUnfitH3}, proceeds},
		"a move to a drained host":      {[]edit{isDrained("h2"), moves, withUnfitH3}, noHost},
		"a pinned backup host":          {[]edit{isDrained("h1"), pinned, syncs}, proceeds},
		"two hosts":                     {[]edit{isDrained("h1"), withoutH3, syncs}, proceeds},
		"a sync on its hosts":           {[]edit{isDrained("h1"), syncs}, "until g2 is copied"},
		"a sync comes before a refusal": {[]edit{isDrained("h1"), syncs, withUnfitH3}, "until g2 is copied"},
		"a sync on the next host":       {[]edit{isDrained("h1"), otherGuest("g2", "h4", "h3", Syncing)}, "until g2 is copied"},
		"a sync elsewhere":              {[]edit{isDrained("h1"), otherGuest("g2", "h4", "h5", Syncing)}, proceeds},
		"the first of several syncs": {
			[]edit{isDrained("h1"), syncs, otherGuest("g0", "h2", "h4", Syncing), otherGuest("g3", "h2", "h4", Syncing)}, "until g0 is",
		},
		"the sync of a function":  {[]edit{isDrained("h1"), syncs, editG2(func(p *Protection) { p.Function = true })}, proceeds},
		"a sync that has failed":  {[]edit{isDrained("h1"), syncs, editG2(func(p *Protection) { p.Refusals = 1 })}, proceeds},
		"a handover elsewhere":    {[]edit{isDrained("h1"), far, editG2(func(p *Protection) { p.Moving = true })}, "until g2 is"},
		"a guest that went solo":  {[]edit{isDrained("h1"), otherGuest("g2", "h4", "", Solo), recent}, "until g2 is"},
		"a guest that recovers":   {[]edit{isDrained("h1"), otherGuest("g2", "h4", "", Recovering), recent}, "until g2 is"},
		"a guest that stays solo": {[]edit{isDrained("h1"), otherGuest("g2", "h4", "", Solo)}, proceeds},
		"a new replica elsewhere": {[]edit{isDrained("h1"), far, recent}, proceeds},
		"a seed":                  {[]edit{isDrained("h1"), far, seeds(SeedState{Host: "h3"})}, "until g2 is"},
		"a complete seed":         {[]edit{isDrained("h1"), far, seeds(SeedState{Host: "h3", Ready: true})}, proceeds},
		"a failed seed":           {[]edit{isDrained("h1"), far, seeds(SeedState{Host: "h3", Problem: "full"})}, proceeds},
		"a seed to a host that is down": {
			[]edit{isDrained("h1"), otherGuest("g2", "h4", "h2", Protected), seeds(SeedState{Host: "h5"})}, proceeds,
		},
		"its own seed": {[]edit{isDrained("h1"), editG1(func(p *Protection) { p.Seed.Host = "h3" })}, proceeds},
		"hamgr solo": {
			[]edit{isDrained("h1"), withUnfitH3, editG1(func(p *Protection) { p.Alone = time.Unix(1060, 0) })}, proceeds,
		},
	} {
		s := situationAfter(t, c.edits...)
		d := &decider{state: s.State, view: s.View, nodes: map[string]*host{}}
		d.placement = newPlacement(s.State, s.View, groupsOf(s.State, s.Now))
		next, waits := d.awaitTurn(s.Protections["g1"])
		if waits != (c.want != proceeds) {
			t.Errorf("%s: got waiting: %t, want %q", name, waits, c.want)
		} else if waits && (!strings.Contains(next.why(), c.want) || next.separating != (c.want != noHost)) {
			t.Errorf("%s: got %q and a new replica in its turn: %t, want %q", name, next.why(), next.separating, c.want)
		}
	}
}

func TestWhenADrainNeedsAThirdHost(t *testing.T) {
	function := editG1(func(p *Protection) { p.Function = true })
	for name, c := range map[string]struct {
		edits []edit
		want  bool
	}{
		"nothing is drained":                {nil, false},
		"the primary":                       {[]edit{isDrained("h1")}, true},
		"a failing primary":                 {[]edit{isFailing("h1")}, false},
		"the primary of a function":         {[]edit{isDrained("h1"), function}, false},
		"the primary and the third host":    {[]edit{isDrained("h1"), isDrained("h3")}, false},
		"the primary of two hosts":          {[]edit{isDrained("h1"), withoutH3}, false},
		"the backup host":                   {[]edit{isDrained("h2")}, true},
		"the backup and the third host":     {[]edit{isDrained("h2"), isDrained("h3")}, true},
		"the backup host of two":            {[]edit{isDrained("h2"), withoutH3}, false},
		"the failing backup host of two":    {[]edit{isFailing("h2"), withoutH3}, true},
		"both of two hosts":                 {[]edit{isDrained("h1"), isDrained("h2"), withoutH3}, true},
		"the backup host of a pinned guest": {[]edit{isDrained("h2"), editG1(func(p *Protection) { p.Pinned = "h2" })}, false},
	} {
		s := situationAfter(t, c.edits...)
		if got := s.needsNextHost(s.Protections["g1"]); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestWhatStaysOnADrainedHost(t *testing.T) {
	const noSpace = "h3 is unsuitable: no space]"
	solo := editG1(func(p *Protection) { p.Phase, p.Backup = Solo, "" })
	for name, c := range map[string]struct {
		host  string
		edits []edit
		want  string
	}{
		"a guest":                 {"h1", nil, "[no other host can take the next replica of g1: " + noSpace},
		"a replica":               {"h2", nil, "[no other host can take the replica of g1: " + noSpace},
		"a guest of other hosts":  {"h3", []edit{isDrained("h1")}, "[]"},
		"a moving guest":          {"h1", []edit{editG1(func(p *Protection) { p.Moving = true })}, "[]"},
		"a syncing guest":         {"h1", []edit{editG1(func(p *Protection) { p.Phase = Syncing })}, "[]"},
		"a guest with a seed":     {"h1", []edit{editG1(func(p *Protection) { p.Seed.Host = "h3" })}, "[]"},
		"a guest on two hosts":    {"h1", []edit{withoutH3}, "[]"},
		"a replica on two hosts":  {"h2", []edit{withoutH3}, "[]"},
		"a solo guest that moves": {"h1", []edit{solo}, "[]"},
		"a solo guest": {
			"h1", []edit{solo, isDrained("h2")}, "[no other host can take g1: h2 is drained or shutting down; " + noSpace,
		},
		"a failed seed": {
			"h1", []edit{editG1(func(p *Protection) { p.Seed = SeedState{Host: "h3", Problem: "full"} })},
			"[g1 stays protected, but its disks cannot be seeded on h3: full]",
		},
	} {
		s := situationAfter(t, append(c.edits, isDrained(c.host), withUnfitH3)...)
		if got := fmt.Sprint(Stays(s.State, s.View, c.host)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestDrainPlansOnlyGuestsOfItsHost(t *testing.T) {
	s := situationAfter(t, otherGuest("off", "h1", "", Off), otherGuest("lost", "h1", "", Lost),
		otherGuest("far", "h2", "h3", Protected), otherGuest("replica", "h3", "h1", Protected))
	var got []string
	for _, plan := range NewPlanner(s.State, s.View).Drain(Node{Name: "h1"}) {
		got = append(got, plan.Domain+" "+plan.From+" "+plan.To+" "+plan.Backup+plan.Stays+plan.NoReplica)
	}
	if want := "g1 h1 h2 h3, off h1 h2 , replica h3 h3 h2"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWhyAGuestCannotMove(t *testing.T) {
	restarts := editG1(func(p *Protection) { p.Mode = ModeRestart })
	suspended, moving := editG1(func(p *Protection) { p.Suspended = true }), editG1(func(p *Protection) { p.Moving = true })
	h2IsFull := func(s *situation) {
		editG1(func(p *Protection) { p.Memory = 1 << 30 })(s)
		s.MemoryFree = map[string]uint64{"h2": 0}
	}

	h2IsUnfit := func(s *situation) { s.Unfit = func(Protection, string) (string, bool) { return "old", true } }
	for name, c := range map[string]struct {
		to    string
		edits []edit
		want  string
	}{
		"it is moving":                      {"h3", []edit{moving}, "it is moving or suspended"},
		"the replica needs no more memory":  {"h2", []edit{h2IsFull}, ""},
		"restart mode needs memory":         {"h2", []edit{restarts, h2IsFull}, "h2 has 0 MiB"},
		"restart mode, suspended":           {"h2", []edit{restarts, suspended}, ""},
		"restart mode, with a replica":      {"h2", []edit{restarts, h2IsUnfit}, ""},
		"the backup host is not responding": {"h2", []edit{func(s *situation) { s.Alive = []string{"h1", "h3"} }}, "h2 is unreachable"},
	} {
		s := situationAfter(t, c.edits...)
		got := NewPlanner(s.State, s.View).whyNotMove(s.Protections["g1"], c.to)
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestMemoryInUse(t *testing.T) {
	s := situationAfter(t, otherGuest("solo", "h1", "", Solo), otherGuest("off", "h1", "", Off), otherGuest("syncs", "h1", "h2", Syncing),
		otherGuest("restarts", "h1", "h2", Protected), editGuest("restarts", func(p *Protection) { p.Mode = ModeRestart }))
	for name := range s.Protections {
		editGuest(name, func(p *Protection) { p.Memory = 1 })(&s)
	}
	if got := fmt.Sprint(NewPlanner(s.State, s.View).inUse); got != "map[h1:{4 {0 0}} h2:{1 {0 0}}]" {
		t.Errorf("got %s, want four guests on h1 and one replica on h2", got)
	}
}

func TestPlanDoesNotWaitForRecentChanges(t *testing.T) {
	s := situationAfter(t, otherGuest("g2", "h3", "", Solo), editGuest("g2", func(p *Protection) {
		p.Since, p.Pinned = time.Unix(1000, 0), "h9"
	}))
	if got := NewPlanner(s.State, s.View).Drain(Node{Name: "h1"})[0]; got.To != "h2" || got.Stays != "" {
		t.Errorf("got %+v, want a move to h2", got)
	}
}

// h3 has the memory for one replica. The guest whose move has failed goes last, and stays.
func TestPlanTakesGuestsInTheOrderOfTheLeader(t *testing.T) {
	for _, ago := range []time.Duration{0, time.Hour} {
		c := newRunningCluster(t)
		c.only(Order{Domain: "a", Memory: 8 << 30}, Order{Domain: "b", Memory: 8 << 30})
		c.change("a", func(p *Protection) { p.MoveFailedAt = c.view.Now.Add(-ago) })
		if got := NewPlanner(c.State, c.view).Drain(Node{Name: "h1"})[0]; got.To != "h2" {
			t.Errorf("%v after a failure: got %+v with enough memory, want a move", ago, got)
		}

		c.view.MemoryFree = map[string]uint64{"h3": 12 << 30}
		if got := NewPlanner(c.State, c.view).Drain(Node{Name: "h1"}); got[0].Stays == "" || got[1].Stays != "" {
			t.Errorf("%v after a failure: got %+v, want only b to leave", ago, got)
		}
		c.drain(Node{Name: "h1"})
		c.wantDecisions(c.view, "seed b")
	}
}

func TestPlanOfAGuestWithoutDisksCopiesNone(t *testing.T) {
	for name, c := range map[string]struct {
		edit edit
		want string
	}{
		"no disks":   {editG1(func(p *Protection) { p.Disks = false }), "[{h1 false false}]"},
		"an overlay": {editG1(func(p *Protection) { p.Shared = "vda (NFS)" }), "[{h1 false true}]"},
	} {
		s := situationAfter(t, c.edit)
		if got := fmt.Sprint(NewPlanner(s.State, s.View).Move("g1", "h2", false).Copies); got != c.want {
			t.Errorf("%s: got the copies %s, want %s", name, got, c.want)
		}
	}
}

func TestPlanOfAGuestThatCannotBeSeeded(t *testing.T) {
	overlay := editG1(func(p *Protection) { p.Shared = "vda (NFS)" })
	s := situationAfter(t, overlay)
	if got := fmt.Sprint(NewPlanner(s.State, s.View).Move("g1", "h3", false).Copies); got != "[{h3 false true} {h1 false true}]" {
		t.Errorf("got the copies %s of a move, want two syncs with disks", got)
	}
	s = situationAfter(t, overlay, editG1(func(p *Protection) { p.Phase, p.Backup, p.Keeper = Solo, "", "h2" }))
	if got := NewPlanner(s.State, s.View).Drain(Node{Name: "h1"})[0].Copies; len(got) == 0 || got[0] != (PlannedCopy{Host: "h2", Disks: true}) {
		t.Errorf("got the copies %v of a drain, want the overlay to be copied to h2 again", got)
	}
}

func TestPlannedReplies(t *testing.T) {
	s := situationAfter(t)
	for want, p := range map[Kind]Protection{
		Restored: {Owner: Owner{Phase: Recovering}},
		Synced:   {Owner: Owner{Phase: Syncing}},
		Seeded:   {Remarks: Remarks{Seed: SeedState{Host: "h3"}}},
		"":       {Remarks: Remarks{Seed: SeedState{Host: "down"}}},
	} {
		if got := NewPlanner(s.State, s.View).reply(p).Kind; got != want {
			t.Errorf("got the reply %q, want %q", got, want)
		}
	}
}

// QEMU copies only a guest that runs.
func TestDrainKeepsTheReplicaOfASuspendedGuest(t *testing.T) {
	for _, host := range []string{"h1", "h2"} {
		c := newRunningCluster(t)
		c.drain(Node{Name: host})
		c.pass(time.Second)
		c.commit("g1", Command{Kind: Suspended})
		c.pass(time.Hour)
		if p := c.guest(); p.Phase != Protected {
			t.Errorf("drain %s: g1 is %s after an hour: %s", host, p.Phase, next(c.State, c.view, p))
		}
		if got := fmt.Sprint(Stays(c.State, c.view, host)); !strings.Contains(got, "it is suspended") {
			t.Errorf("drain %s: got %s, want the suspension as the reason", host, got)
		}

		c.commit("g1", Command{Kind: Resumed})
		c.pass(time.Minute)
		c.wantHosts("g1", map[string]string{"h1": "h2 h3", "h2": "h1 h3"}[host])
	}
}

func TestDrainSeedsAgainIfItsSeedHostBecomesUnsuitable(t *testing.T) {
	c := newRunningCluster(t)
	c.addHost("h4")
	c.view.Alive = c.Hosts()
	c.drain(Node{Name: "h2"})
	c.pass(time.Second)
	c.view = unfitH3(c.view)
	c.pass(time.Minute)
	if c.wantHosts("g1", "h1 h4"); !c.guest().FromSeed {
		t.Error("got a full copy to h4, want a second seed")
	}
}

func TestDrainDoesNotSeedFromFailedStorage(t *testing.T) {
	c := newRunningCluster(t)
	c.Parts = map[string][]PartRecord{"h2": {{Part: Part{Kind: StoragePart, Health: HealthFailed, Shared: true, Replicas: []string{"g1"}}}}}
	if c.CanSeed(c.guest()) {
		t.Error("got a seed from a replica that cannot be read")
	}
}

// newClusterWithASmallBackupHost has a guest in restart mode whose backup host h2 could not run it.
func newClusterWithASmallBackupHost(t *testing.T) *runningCluster {
	c := newRunningCluster(t)
	c.only(Order{Domain: "db", Mode: ModeRestart, Memory: 64 << 30})
	c.view.MemoryFree = map[string]uint64{"h2": 8 << 30}
	return c
}

// roomForOneCopy gives g1 8 GiB of memory, and returns a view in which h3 can hold that once, but not twice.
func roomForOneCopy(c *timelineCluster) View {
	p := c.guest()
	p.Memory = 8 << 30
	c.Protections["g1"] = p
	v := allUp
	v.MemoryFree = map[string]uint64{"h3": 12 << 30}
	return v
}

// The API refuses to move a suspended guest, because that cannot get another replica.
func TestSuspendedGuestKeepsItsReplica(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	c.do(Command{Kind: Seed, Backup: "h3", Planned: true}, Command{Kind: Suspended}, Command{Kind: Seeded, Backup: "h3"})
	for range 5 {
		c.do(Decide(c.State, allUp)...)
	}
	if p := c.guest(); p.Phase != Protected {
		t.Errorf("the guest is %s: %s", p.Phase, next(c.State, allUp, p))
	}
}

func TestWhenADrainGivesUpAReplicaWithoutANextHost(t *testing.T) {
	loss := Harm{NoReplica: true}
	for name, c := range map[string]struct {
		edits []edit
		want  bool
	}{
		"accepted for the primary":     {[]edit{isDrained("h1"), accepts("h1", loss)}, true},
		"accepted for the backup host": {[]edit{isDrained("h2"), accepts("h2", loss)}, true},
		"both hosts are drained":       {[]edit{isDrained("h1"), isDrained("h2"), accepts("h2", loss)}, false},
		"no limit, with three hosts":   {[]edit{isDrained("h2")}, false},
		"no limit, with two hosts":     {[]edit{isDrained("h2"), withoutH3}, true},
		"a limit, with two hosts":      {[]edit{isDrained("h2"), withoutH3, accepts("h2", onlySync)}, false},
	} {
		d, p := deciderAfter(t, c.edits...)
		wantEqual(t, name, d.mayGoWithout(p), c.want)
	}
}

func TestWhenAReplicaLeavesItsDrainedHost(t *testing.T) {
	loss := accepts("h2", Harm{NoReplica: true})
	for name, c := range map[string]struct {
		edits            []edit
		leaves, reserves bool
	}{
		"h3 takes it":              {nil, true, true},
		"no sync is accepted":      {[]edit{accepts("h2", Harm{})}, false, false},
		"h3 refuses it":            {[]edit{withUnfitH3}, false, false},
		"its loss is accepted":     {[]edit{withUnfitH3, loss}, true, false},
		"h3 has not answered":      {[]edit{hostsHaveNotAnswered, loss}, false, false},
		"no answer is needed":      {[]edit{hostsHaveNotAnswered, editNode("h3", func(n *Node) { n.Witness = true })}, true, false},
		"it is suspended, and may": {[]edit{userSuspends, loss}, true, false},
	} {
		d, p := deciderAfter(t, append(c.edits, isDrained("h2"))...)
		wantEqual(t, name, d.replicaLeavesDrained(p), c.leaves)
		wantEqual(t, name+": reserved", d.placement.reserved["g1"], c.reserves)
	}
}

func TestOnlyALimitedDrainReservesTheNextHost(t *testing.T) {
	for name, c := range map[string]struct {
		edits []edit
		want  bool
	}{
		"a limit":      {[]edit{accepts("h1", onlySync)}, true},
		"no limit":     {nil, false},
		"no next host": {[]edit{accepts("h1", onlySync), withUnfitH3}, false},
	} {
		d, p := deciderAfter(t, append(c.edits, isDrained("h1"))...)
		d.reserveNextHost(p, "h1")
		wantEqual(t, name, d.placement.reserved["g1"], c.want)
	}
}

func TestWhenADrainSeedsAgain(t *testing.T) {
	ready := withSeed(SeedState{Host: "h4", Ready: true})
	for name, c := range map[string]struct {
		edits []edit
		want  bool
	}{
		"the seed's host is gone": {[]edit{ready}, true},
		"the seed is on h3":       {[]edit{withSeed(SeedState{Host: "h3", Ready: true})}, false},
		"it has no seed":          {nil, false},
		"the drain has no seeds":  {[]edit{ready, editNode("h1", func(n *Node) { n.NoSeed = true })}, false},
	} {
		d, p := deciderAfter(t, append(c.edits, isDrained("h1"))...)
		next, decided := d.awaitTurn(p)
		wantEqual(t, name, decided && describeDecision(next) == "seed h3", c.want)
		wantEqual(t, name+": reserved", d.placement.reserved["g1"], c.want)
	}
}

func TestNextStepOfAGuestOnADrainedHost(t *testing.T) {
	const awaitsSync = "it stays protected until an operator accepts that it would have no replica until"
	stoppingH1 := []edit{isLeaving("h1"), editG1(func(p *Protection) { p.MoveFailedAt = time.Unix(1000, 0) })}
	for name, c := range map[string]struct {
		edits []edit
		want  string
	}{
		"the backup host shuts down": {[]edit{isLeaving("h2")}, "solo "},
		"it lacks consent for that":  {[]edit{isLeaving("h2"), accepts("h2", Harm{})}, awaitsSync},
		"no other host takes it":     {[]edit{isFailing("h2"), withUnfitH3}, "it is protected"},
		"the primary has to wait":    {append(stoppingH1, movingTo("h2")), "it is protected"},
		"replication is paused":      {[]edit{isDrained("h1"), backupIsTooSmall, pausesReplica}, "solo "},
		"a move needs a reboot":      {[]edit{limitedMove, cannotMigrate}, "it stays protected until an operator"},
	} {
		d, p := deciderAfter(t, c.edits...)
		got := describeDecision(d.protected(p))
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWhyNoHostTakesAGuest(t *testing.T) {
	small := func(s *situation) { s.MemoryFree["h3"] = 0 }
	for name, c := range map[string]struct {
		host  string
		edits []edit
		want  string
	}{
		"no host can run it":      {"h1", []edit{backupIsTooSmall, small}, "no other host can run g1"},
		"it is still syncing":     {"h1", []edit{backupIsTooSmall, small, inPhase(Syncing)}, ""},
		"its loss is accepted":    {"h1", []edit{withUnfitH3, accepts("h1", Harm{NoReplica: true})}, ""},
		"there is no third host":  {"h1", []edit{withoutH3, accepts("h1", onlySync)}, "g1 stays, because it would be left without a replica (the cluster has no other host)"},
		"it moves to the host":    {"h2", []edit{withUnfitH3, handsOver}, "no other host can take the replica of g1: h3 is"},
		"its pinned host is gone": {"h1", []edit{otherGuest("g1", "h1", "", Solo), editG1(func(p *Protection) { p.Pinned = "h9" })}, "no other host can take g1: its pinned"},
		"its pinned host refuses": {"h1", []edit{otherGuest("g1", "h1", "", Solo), withUnfitH3, editG1(func(p *Protection) { p.Pinned = "h3" })}, "no other host can take g1: h2 is excluded"},
	} {
		s := situationAfter(t, append(c.edits, isDrained(c.host))...)
		got := strings.Join(Stays(s.State, s.View, c.host), "")
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
