package core

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// flock is a cluster whose agents carry out every command immediately.
type flock struct {
	*rapid.T
	s     State
	hosts []string
	dead  map[string]bool
	now   time.Time
}

func newFlock(t *rapid.T, hosts int) *flock {
	f := &flock{T: t, dead: map[string]bool{}, now: time.Unix(1e6, 0)}
	for i := range hosts {
		f.hosts = append(f.hosts, fmt.Sprintf("h%d", i+1))
		f.apply(Command{Kind: RegisterNode, Node: &Node{Name: f.hosts[i], ID: f.hosts[i], Addr: f.hosts[i], RunID: "1"}})
	}
	return f
}

func (f *flock) apply(c Command) {
	c.Time = f.now
	if err := Apply(&f.s, f.s.Index+1, c); err != nil {
		f.Fatalf("%+v: %v", c, err)
	}
}

func (f *flock) view() View {
	v := View{Now: f.now, Dead: func(n string) (bool, string) { return f.dead[n], n + " is dead" },
		HostSilence: func(_ string) time.Duration { return 2 * LostAfter }, LeaseExpired: func(n string) bool { return f.dead[n] }}
	for _, h := range f.hosts {
		if !f.dead[h] {
			v.Alive = append(v.Alive, h)
		}
	}
	return v
}

func (f *flock) usable() (n int) {
	for _, h := range f.hosts {
		if !f.dead[h] && !f.s.Nodes[h].Drained {
			n++
		}
	}
	return n
}

// settle runs the leader and the agents until nothing is left to do, which must happen soon.
func (f *flock) settle() {
	for range 100 {
		list := Decide(f.s, f.view())
		for _, c := range list {
			f.apply(c)
		}
		busy := len(list) > 0
		for name, p := range f.s.Protections {
			c := Command{Domain: name, Generation: p.Generation}
			switch {
			case f.dead[p.Primary]:
				continue
			case p.Phase == Syncing:
				c.Kind = Synced
			case p.Phase == Recovering:
				c.Kind = Restored
			case p.Moving:
				c.Kind, c.Planned, c.CannotEmit = FailOver, true, true
			default:
				continue
			}
			f.apply(c)
			busy = true
		}

		if !busy {
			return
		}
	}

	f.Fatalf("it does not settle: %+v", f.s.Protections)
}

func (f *flock) protect(domain, host string) {
	p := Protection{Order: Order{Domain: domain, UUID: domain, AntiAffinity: "web", OnLoss: OnLossRestart}, Owner: Owner{Primary: host}}
	if rapid.Bool().Draw(f.T, "asked for by the API") {
		p.Backup, _ = ChooseBackup(f.s, f.view(), p)
	}
	f.apply(Command{Kind: Protect, Protection: &p, Definition: "<domain/>"})
	if rapid.Bool().Draw(f.T, "settle first") {
		f.settle()
	}
}

// happen kills, restarts, drains or undrains a host. It removes at most one host at a time, and keeps at least least
// hosts.
func (f *flock) happen(least int) {
	h := rapid.SampledFrom(f.hosts).Draw(f.T, "host")
	n := f.s.Nodes[h]
	spare := f.usable() > least || n.Drained || f.dead[h]
	switch rapid.SampledFrom([]string{"power", "drain"}).Draw(f.T, "what") {
	case "power":
		if f.dead[h] {
			n.RunID += "'"
			f.apply(Command{Kind: RegisterNode, Node: &n})
			delete(f.dead, h)
		} else if spare {
			f.dead[h] = true
		}
	case "drain":
		if n.Drained {
			f.apply(Command{Kind: Undrain, Node: &n})
		} else if spare {
			f.apply(Command{Kind: Drain, Node: &n})
		}
	}
	f.settle()
	f.now = f.now.Add(separationRetry + time.Second)
	f.settle()
}

// TestAGroupStaysApart checks that no failure or drain of one host puts two guests of a group together, given one host
// more than the group has guests.
func TestAGroupStaysApart(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		hosts := rapid.IntRange(2, 6).Draw(t, "hosts")
		guests := rapid.IntRange(1, hosts-1).Draw(t, "guests")
		f := newFlock(t, hosts)
		for i, h := range rapid.Permutation(f.hosts).Draw(t, "order")[:guests] {
			f.protect(fmt.Sprintf("web%d", i), h)
		}
		f.settle()
		for range rapid.IntRange(1, 12).Draw(t, "events") {
			f.happen(guests)
			at := map[string]string{}
			for name, p := range f.s.Protections {
				if other := at[p.Primary]; other != "" {
					t.Fatalf("%s and %s are on %s: %+v", name, other, p.Primary, f.s.Protections)
				}
				at[p.Primary] = name
			}
		}
	})
}

// TestTogetherIsBetterThanUnprotected checks that all guests have a replica while two hosts are usable, that placement
// is stable, and that the reports about the guests are true.
func TestTogetherIsBetterThanUnprotected(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := newFlock(t, rapid.IntRange(2, 4).Draw(t, "hosts"))
		for i := range rapid.IntRange(1, 6).Draw(t, "guests") {
			f.protect(fmt.Sprintf("web%d", i), rapid.SampledFrom(f.hosts).Draw(t, "primary"))
		}
		f.settle()
		for range rapid.IntRange(0, 12).Draw(t, "events") {
			f.happen(2)
			for name, p := range f.s.Protections {
				if p.Phase != Protected {
					t.Fatalf("%s: got the phase %s, want protected", name, p.Phase)
				}
				if near := f.neighbour(p); (near != "") != (p.Together != "") {
					t.Fatalf("%s is said to be %q, and %q is near: %+v", name, p.Together, near, f.s.Protections)
				}
			}
		}
	})
}

// neighbour returns the member of p's group that shares its host, or would do so after a failover.
func (f *flock) neighbour(p Protection) string {
	for name, q := range f.s.Protections {
		if name != p.Domain && (q.Primary == p.Primary || q.Primary == p.Backup) {
			return name
		}
	}
	return ""
}

// TestPreviousHostIsTheResyncSource checks that the host which a guest has left is preferred until the guest is
// protected again, even if it reboots.
func TestPreviousHostIsTheResyncSource(t *testing.T) {
	for keepsDisks, want := range map[bool]string{true: "h1", false: ""} {
		c := newTimelineCluster(t, Buffer)
		c.do(Command{Kind: Move}, Command{Kind: FailOver, Planned: true, KeepsDisks: keepsDisks}, Command{Kind: Restored})
		c.do(Command{Kind: Assign, Backup: "h3"})
		rebooted := c.Nodes["h1"]
		rebooted.Boot = "second"
		c.do(Command{Kind: RegisterNode, Node: &rebooted})
		if got := c.guest().Keeper; got != want {
			t.Errorf("KeepsDisks %v: got the resync source %q, want %q", keepsDisks, got, want)
		}
		c.do(Command{Kind: Synced})
		if p := c.guest(); p.Keeper != "" || p.MovedFrom != "" {
			t.Errorf("got Keeper %q and MovedFrom %q for a protected guest, want neither", p.Keeper, p.MovedFrom)
		}
	}
}

func TestEachHostIsAskedOnceAboutAGuest(t *testing.T) {
	first, second := Command{Domain: "db", Backup: "h2"}, Command{Domain: "db", Backup: "h3"}
	pl := placement{questions: []Command{first, second, first}}
	if got := pl.distinctQuestions(); len(got) != 2 || got[0].Backup != "h2" || got[1].Backup != "h3" {
		t.Errorf("got %+v, want one question for h2 and one for h3", got)
	}
}

// describeCounts returns the replicas, the promised and the planned memory of h2 and h3, and the seeds.
func describeCounts(pl *placement) string {
	of := func(host string) string {
		return fmt.Sprint(pl.replicas[host], pl.promised[host].ordinary, pl.planned[host].ordinary)
	}
	return fmt.Sprintf("%s, %s, %v", of("h2"), of("h3"), pl.seeds)
}

func TestPlacementCountsReplicasAndSeeds(t *testing.T) {
	for want, change := range map[string]edit{
		"1 0 0, 0 0 0, map[]":      inPhase(Protected),
		"1 4 0, 0 0 0, map[]":      inPhase(Syncing),
		"1 0 0, 1 0 4, map[g1:h3]": withSeed(SeedState{Host: "h3"}),
		"0 0 0, 0 0 0, map[]":      otherGuest("g1", "h1", "", Solo),
	} {
		d, p := deciderAfter(t, withMemory(4), change)
		wantEqual(t, "the counts", describeCounts(d.placement), want)
		wantEqual(t, "the replicas without a host", d.placement.replicas[""], 0)

		d.placement.tally(p, -1)
		wantEqual(t, "the counts without the guest", describeCounts(d.placement), "0 0 0, 0 0 0, map[]")
	}
}

func TestReservationCountsAReplicaOnce(t *testing.T) {
	inGroup := editG1(func(p *Protection) { p.AntiAffinity = "web" })
	for _, seed := range []SeedState{{}, {Host: "h3"}} {
		d, p := deciderAfter(t, withMemory(4), hasDisks("g1", 10), poolsHave(100), inGroup, withSeed(seed))
		pl := d.placement
		pl.reserve(p, "h3")
		wantEqual(t, "the counts", describeCounts(pl), "1 0 0, 1 4 0, map[]")
		wantEqual(t, "the disk space", fmt.Sprint(pl.space), "map[h3:map[1:10]]")
		wantEqual(t, "reserved", pl.reserved["g1"], true)
		wantEqual(t, "the group's replicas on h3", fmt.Sprint(pl.groups[groupKey{"web", "", "h3"}]), "[g1]")
	}
}

func TestOnlyTheLeaderReservesAHostForARestart(t *testing.T) {
	for inspects, want := range map[bool]string{false: "[g1] true", true: "[] false"} {
		d, p := deciderAfter(t, otherGuest("g1", "h1", "", Lost), editG1(func(p *Protection) { p.AntiAffinity = "web" }))
		pl := d.placement
		pl.inspects = inspects
		host, _ := pl.chooseForRestart(p)
		wantEqual(t, "the host", host, "h2")
		wantEqual(t, "the reservation", fmt.Sprint(pl.groups[groupKey{"web", "h2", ""}], pl.reserved["g1"]), want)
	}
}

func TestLikelyHostIsReservedWithoutAQuestion(t *testing.T) {
	const onH3, nowhere = "1 0 0, 1 4 0, map[]", "1 0 0, 0 0 0, map[]"
	for name, c := range map[string]struct {
		edit edit
		want string
	}{
		"h3 has not answered": {hostsHaveNotAnswered, onH3},
		"h3 has refused":      {withUnfitH3, nowhere},
		"h3 lacks the memory": {func(s *situation) { s.MemoryFree = map[string]uint64{"h3": 3} }, nowhere},
	} {
		d, p := deciderAfter(t, withMemory(4), c.edit)
		d.placement.reserveLikely(p)
		wantEqual(t, name, describeCounts(d.placement), c.want)
		wantEqual(t, name+": the questions", len(d.placement.questions), 0)
	}
}
