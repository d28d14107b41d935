package core

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var siteTime = time.Unix(1e9, 0)

// evenSite returns a healthy cluster with ample room. One guest in ten is in buffer mode, and the others in restart mode.
func evenSite(hosts, guests int) (State, View) {
	s := State{Index: 1, Nodes: map[string]Node{}, Protections: map[string]Protection{}, Managers: map[string]string{}}
	host := func(i int) string { return fmt.Sprintf("h%02d", i%hosts) }
	for i := range hosts {
		s.Nodes[host(i)] = Node{Name: host(i), ID: host(i), Addr: host(i), RunID: NewRunID("run")}
		if i < 3 {
			s.Managers[host(i)] = host(i)
		}
	}
	for i := range guests {
		name := fmt.Sprintf("g%05d", i)
		p := Protection{Order: Order{Domain: name, UUID: name, Mode: ModeRestart, Memory: 4 * gib, Disks: true}}
		if p.Pools = map[string]uint64{"default": 40 * gib}; (i+i/hosts)%10 == 0 {
			p.Mode = Buffer
		}
		p.Owner = Owner{
			Primary: host(i), Backup: host(i + 1 + i/hosts%(hosts-1)), BackupRunID: NewRunID("run"),
			Phase: Protected, Generation: 3, Since: siteTime.Add(-time.Hour),
		}
		p.OutputFenced = true
		s.Protections[name] = p
	}

	pools := []Pool{{FileSystem: 1, Free: 4096 * gib}, {Name: "default", FileSystem: 1, Free: 4096 * gib}}
	v := withDead(View{Now: siteTime, Self: host(0), Alive: s.Hosts(), MemoryFree: map[string]uint64{}})
	v.Pools = func(string) []Pool { return pools }
	for name := range s.Nodes {
		v.MemoryFree[name] = 256 * gib
	}
	return s, v
}

// withDead returns a view in which some hosts have been down for a minute.
func withDead(v View, dead ...string) View {
	isDead := func(host string) bool { return slices.Contains(dead, host) }
	v.Alive, v.LeaseExpired = slices.DeleteFunc(slices.Clone(v.Alive), isDead), isDead
	v.Dead = func(host string) (bool, string) { return isDead(host), "it is silent" }
	v.HostSilence = func(host string) time.Duration {
		return map[bool]time.Duration{true: time.Minute}[isDead(host)]
	}
	v.Unheard = v.HostSilence
	return v
}

// randomSite is a small cluster that is nearly full, and has some of every kind of trouble.
type randomSite struct {
	State
	View
	random *rand.Rand
	rarity int // one in so many things is unusual
	hosts  []string
	guests []string
}

// forEachRandomSite calls check for seeded clusters, and stops at the first that fails.
func forEachRandomSite(t *testing.T, check func(r *randomSite)) {
	t.Helper()
	for seed := range *walks {
		if check(newRandomSite(seed)); t.Failed() {
			t.Fatalf("in the cluster with seed %d", seed)
		}
	}
}

func newRandomSite(seed uint64) *randomSite {
	r := &randomSite{random: rand.New(rand.NewPCG(seed, 1))}
	r.rarity = anyOf(r, 8, 30, 200)
	r.State, r.View = evenSite(3+r.random.IntN(6), 4+r.random.IntN(20))
	r.hosts = r.Hosts()
	for i := range len(r.Protections) {
		r.guests = append(r.guests, fmt.Sprintf("g%05d", i))
	}
	for _, name := range r.guests {
		r.Protections[name] = r.varyGuest(r.Protections[name])
	}
	r.varyHosts()
	r.varyView()
	if r.rarely() {
		member := ScaleMember{Domain: r.guests[0], UUID: r.guests[0], Phase: MemberRuns}
		r.ScaleGroups = map[string]ScaleGroup{"web": {
			Name: "web", Members: []ScaleMember{member}, Serve: []int{0}, Slots: make([]int, ScaleSlots),
		}}
	}
	return r
}

func anyOf[T any](r *randomSite, values ...T) T { return values[r.random.IntN(len(values))] }

func (r *randomSite) rarely() bool { return r.random.IntN(r.rarity) == 0 }

func (r *randomSite) varyGuest(p Protection) Protection {
	other := anyOf(r, withoutHost(withoutHost(r.hosts, p.Primary), p.Backup)...)
	p.Mode, p.Memory = anyOf(r, Buffer, Buffer, Checkpoint, ModeRestart), anyOf[uint64](r, 1, 2, 4)*gib
	p.Pools = anyOf(r, nil, map[string]uint64{"": p.Memory}, map[string]uint64{"default": 3 * gib, "ssd": gib},
		map[string]uint64{"default": 2 * gib})
	p.AntiAffinity, p.OnLoss = anyOf(r, "", "", "", "", "a", "b", "c"), anyOf(r, "", OnLossRestart)
	p.Since = siteTime.Add(-anyOf(r, time.Second, time.Hour))
	without := func(phase Phase) func() { return func() { p.Phase, p.Backup, p.Seed = phase, "", SeedState{} } }
	for _, change := range []func(){
		func() { p.Prefer = other },
		func() { p.Pinned = p.Backup },
		func() { p.Keeper = other },
		func() { p.Unfinished = other },
		func() { p.Destination = other },
		func() { p.Seed = SeedState{Host: other, Ready: anyOf(r, true, false)} },
		func() { p.HugePages.Size1G = 1 },
		func() { p.After = []string{anyOf(r, r.guests...), "unknown"} },
		func() { p.ReadyIn = NewRunID("run") },
		func() { p.Alone = siteTime.Add(anyOf(r, -time.Minute, time.Minute)) },
		func() { p.Moving = true },
		func() { p.Rescue = true },
		func() { p.BackupRunID = "an earlier one" },
		func() { p.Provisional, p.Former = true, other },
		func() { p.Chosen = anyOf(r, p.Primary, other) },
		func() { p.Refused, p.RefusedAt = map[string]string{other: "no"}, siteTime },
		func() { p.Disks, p.Pools = false, nil },
		func() { p.Booted = true },
		func() {
			p.Home, p.Failback = other, Failback{Host: other, WhyNot: anyOf(r, "", "", "", "it was drained")}
		},
		func() { p.Phase = Syncing },
		without(Solo), without(Recovering), without(Lost), without(Off),
		func() { without(Off)(); p.Spare = Spare{Node: other, Complete: true} },
		func() { without(Off)(); p.Transfer = Transfer{Host: other} },
	} {
		if r.rarely() {
			change()
		}
	}
	return p
}

func (r *randomSite) varyHosts() {
	r.Parts = map[string][]PartRecord{}
	for _, name := range r.hosts {
		n := r.Nodes[name]
		n.Drained, n.Leaving, n.Restarting = r.rarely(), r.rarely(), r.rarely()
		n.FailbackAt = anyOf(r, time.Time{}, siteTime, siteTime)
		if r.Nodes[name] = n; r.rarely() {
			part := Part{Kind: StoragePart, Name: "sda", Pools: []string{""}, Guests: r.guests[:2]}
			part.Health = anyOf(r, HealthFailed, HealthFailed, HealthStalled, HealthOK)
			r.Parts[name] = []PartRecord{{Part: part}}
		}
	}
	g := groupsOf(r.State, siteTime)
	for _, name := range r.guests {
		if p := r.Protections[name]; !r.rarely() {
			p.Together = g.describe(p)
			r.Protections[name] = p
		}
	}
}

func (r *randomSite) varyView() {
	var dead []string
	pools, pages, missed, answers := map[string][]Pool{}, map[string]HugePages{}, map[string]bool{}, map[guestOn]int{}
	plenty := anyOf(r, 6, 20, 60)
	room := func() uint64 { return uint64(r.random.IntN(plenty)) * gib }
	for _, host := range r.hosts {
		if r.random.IntN(10) == 0 {
			dead = append(dead, host)
		}
		r.MemoryFree[host], pages[host], missed[host] = room(), HugePages{Size1G: anyOf[uint64](r, 0, 2)}, r.rarely()
		pools[host] = []Pool{{Name: "default", FileSystem: anyOf[uint64](r, 1, 2), Free: room()}, {FileSystem: 1, Free: room()}}
		if r.rarely() {
			pools[host] = anyOf(r, nil, pools[host][:1])
			delete(r.MemoryFree, host)
		}
		for _, guest := range r.guests {
			answers[guestOn{guest, host}] = r.random.IntN(5)
		}
	}
	r.View, r.ReturnAfter = withDead(r.View, dead...), time.Minute
	r.Alive = append(r.Alive, r.Alive[:min(1, len(r.Alive))]...) // A repeated name must not matter.
	r.Pools = func(host string) []Pool { return pools[host] }
	r.HugePagesFree = func(host string) (HugePages, bool) { return pages[host], true }
	r.Missed = func(host string) bool { return missed[host] }
	r.Unfit = anyOf(r, nil, func(p Protection, host string) (string, bool) {
		answer := answers[guestOn{p.Domain, host}]
		return map[int]string{1: "it has no bridge"}[answer], answer != 0
	})
}
