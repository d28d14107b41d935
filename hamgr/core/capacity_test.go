package core

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// newClusterWithLargeDisks has guests of 400 GiB on h1 and h2. Every host has 500 GiB free.
func newClusterWithLargeDisks(t *testing.T, names ...string) *runningCluster {
	c := newRunningCluster(t)
	c.view.Pools = func(string) []Pool { return []Pool{{}, {Name: "ssd", FileSystem: 1, Free: 500 << 30}} }
	var guests []Order
	for _, name := range names {
		guests = append(guests, Order{Domain: name, Pools: map[string]uint64{"ssd": 400 << 30}})
	}
	c.only(guests...)
	return c
}

func everyHostAccepts(Protection, string) (string, bool) { return "", true }

// Each guest fits on h3 alone, so h3 accepts each of them. Shortages knows that they do not fit together.
func TestPlanAddsUpDiskSpace(t *testing.T) {
	for _, host := range []Node{{Name: "h1"}, {Name: "h2"}, {Name: "h1", NoSeed: true}} {
		c := newClusterWithLargeDisks(t, "a", "b", "c")
		c.view.Unfit = everyHostAccepts
		placed := 0
		for _, plan := range NewPlanner(c.State, c.view).Drain(host) {
			if plan.Backup == "h3" && plan.Stays == "" {
				placed++
			} else if !strings.HasSuffix(plan.Stays, "h3 lacks the disk space for another 409600 MiB") {
				t.Errorf("got %+v, want the lack of space as the reason", plan)
			}
		}
		if placed != 1 {
			t.Errorf("the plan puts %d replicas of 400 GiB into 500 GiB, although: %v", placed, Shortages(c.State, c.view))
		}
	}
}

func TestPlannedMovesAddUpDiskSpace(t *testing.T) {
	c := newClusterWithLargeDisks(t, "a", "b")
	m := NewPlanner(c.State, c.view)
	got := fmt.Sprint(m.Move("a", "h3", false).Stays, "|", m.Move("b", "h3", false).Stays, "|", m.Drain(Node{Name: "h2"})[1].Backup)
	if want := "|h3 lacks the disk space for another 409600 MiB|h2"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPlanAddsUpHugePages(t *testing.T) {
	for pages, want := range map[uint64]string{12: "h3 has 4 free huge pages of 1 GiB, but 8 are needed", 16: ""} {
		c := newRunningCluster(t)
		huge := HugePages{Size1G: 8}
		c.only(Order{Domain: "a", Memory: 8 << 30, HugePages: huge}, Order{Domain: "b", Memory: 8 << 30, HugePages: huge})
		c.view.MemoryFree = map[string]uint64{"h1": 0, "h3": 0}
		c.view.HugePagesFree = func(host string) (HugePages, bool) {
			return HugePages{Size1G: map[string]uint64{"h3": pages}[host]}, true
		}

		m := NewPlanner(c.State, c.view)
		if got := m.Move("a", "h3", false); got.Backup != "h1" {
			t.Errorf("%d pages: got %+v, want the next replica in the pages that the guest has left", pages, got)
		}
		if got := m.Move("b", "h3", false).Stays; got != want {
			t.Errorf("%d pages: got %q for the second guest, want %q", pages, got, want)
		}
	}
}

func TestLeaderAddsUpDiskSpace(t *testing.T) {
	c := newClusterWithLargeDisks(t, "a", "b")
	c.view.Unfit = everyHostAccepts
	c.drain(Node{Name: "h2"})
	c.wantDecisions(c.view, "seed a")
	c.wantDecisions(c.view, "")

	c.obey(Command{Kind: Seeded, Domain: "a", Backup: "h3"}) // From now on, h3 knows what is left.
	c.view.Pools = func(string) []Pool { return []Pool{{}, {Name: "ssd", FileSystem: 1, Free: 400 << 30}} }
	c.wantDecisions(c.view, "solo a, seed b")
}

// The host may have an old copy that it can reuse.
func TestHostKnowsItsOwnSpaceBest(t *testing.T) {
	c := newClusterWithLargeDisks(t, "a")
	c.view.Pools = func(string) []Pool { return []Pool{{}} }
	if got := NewPlanner(c.State, c.view).Move("a", "h3", false); got.Stays == "" {
		t.Errorf("got %+v without an answer from h3, want the estimate to count", got)
	}
	c.view.Unfit = everyHostAccepts
	if got := NewPlanner(c.State, c.view).Move("a", "h3", false); got.Stays != "" {
		t.Errorf("got %+v, although h3 has accepted the guest", got)
	}
}

func TestEstimateOfDiskSpaceBlocksNoRescue(t *testing.T) {
	failed := func(host string, part Part) func(*runningCluster) {
		return func(c *runningCluster) { c.Parts = map[string][]PartRecord{host: {{Part: part}}} }
	}
	command := func(guest string, cmd Command) func(*runningCluster) {
		return func(c *runningCluster) { c.commit(guest, cmd) }
	}

	reported := func(host string) func(*runningCluster) {
		return command("", Command{Kind: HostReported, Report: &Report{Host: host, Type: "fan", Drains: true}})
	}
	for name, tc := range map[string]struct {
		fail func(*runningCluster)
		want string
	}{
		"the primary is reported":      {reported("h1"), "h2 h3"},
		"the backup host is reported":  {reported("h2"), "h1 h3"},
		"the backup host shuts down":   {command("", Command{Kind: Drain, Node: &Node{Name: "h2", Leaving: true}}), "h1 h3"},
		"the replica is lost":          {command("a", Command{Kind: GoSolo, Backup: "h2"}), "h1 h3"},
		"a disk of the primary fails":  {failed("h1", Part{Kind: StoragePart, Health: HealthFailed, Pools: []string{""}, Guests: []string{"a"}}), "h2 h3"},
		"the backup host's state disk": {failed("h2", Part{Kind: StatePart, Health: HealthFailed}), "h1 h3"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClusterWithLargeDisks(t, "a")
			c.view.Pools = func(string) []Pool { return []Pool{{}} }
			if why := WhyNotDrained(c.State, c.view, "h1"); why != "" {
				t.Errorf("a monitor's report would be ignored: %s", why)
			}
			tc.fail(c)
			c.pass(time.Minute)
			c.wantHosts("a", tc.want)
		})
	}
}

func TestReportDrainsAHostOnlyIfAllReplicasFit(t *testing.T) {
	for free, want := range map[uint64]string{
		500: "b would have no replica, because h3 is unsuitable: it lacks the disk space",
		800: "",
	} {
		c := newClusterWithLargeDisks(t, "a", "b")
		c.view.Unfit = everyHostAccepts
		c.view.Pools = func(string) []Pool { return []Pool{{}, {Name: "ssd", FileSystem: 1, Free: free << 30}} }
		if got := WhyNotDrained(c.State, c.view, "h1"); got != want {
			t.Errorf("%d GiB: got %q, want %q", free, got, want)
		}
	}
}

func TestRescuePrefersAHostWithSpace(t *testing.T) {
	for _, roomy := range []string{"h3", "h4"} {
		c := newClusterWithLargeDisks(t, "a")
		c.addHost("h4")
		c.view.Alive = c.Hosts()
		c.view.Pools = func(host string) []Pool { return []Pool{{Free: map[string]uint64{roomy: 500 << 30}[host]}} }
		c.commit("a", Command{Kind: GoSolo, Backup: "h2"})
		c.pass(time.Second)
		c.wantHosts("a", "h1 "+roomy)
	}
}

func TestFailureTakesTheMemoryThatASeedHasReserved(t *testing.T) {
	c := newRunningCluster(t)
	c.only(Order{Domain: "a", Memory: 8 << 30}, Order{Domain: "b", Memory: 8 << 30})
	c.view.MemoryFree = map[string]uint64{"h3": 12 << 30}
	c.commit("a", Command{Kind: Seed, Backup: "h3", Planned: true})
	if got := newInspector(c.State, c.view).placement.whyNot(c.Protections["b"], "h3"); got == "" {
		t.Error("planned work may take the memory that is reserved for another guest")
	}
	c.commit("b", Command{Kind: GoSolo, Backup: "h2"})
	c.wantDecisions(c.view, "assign-backup b")
}

// The destination would refuse the migration, and the leader would repeat it for ever.
func TestPlanOfADrainChecksTheDestinationsMemory(t *testing.T) {
	c := newClusterWithASmallBackupHost(t)
	move := NewPlanner(c.State, c.view).Move("db", "h2", false)
	if drain := NewPlanner(c.State, c.view).Drain(Node{Name: "h1"})[0]; drain.To == "h2" && drain.Stays == "" {
		t.Errorf("the plan of a drain moves db to h2, while that of a move says: %s", move.Stays)
	}
}

// poolCluster has the hosts h1 to h3 with the given pools, and a guest on h1 that needs 10 bytes in the pool ssd.
func poolCluster(pools map[string][]Pool) (State, View, Protection) {
	s := State{Nodes: map[string]Node{}, Protections: map[string]Protection{}}
	v := View{Alive: []string{"h1", "h2", "h3"}, Dead: func(string) (bool, string) { return false, "" }}
	v.Pools = func(node string) []Pool { return pools[node] }
	for _, name := range v.Alive {
		s.Nodes[name] = Node{Name: name}
	}
	p := Protection{Order: Order{Domain: "g1", Mode: ModeRestart, Disks: true, Pools: map[string]uint64{"ssd": 10}}}
	p.Primary = "h1"
	return s, v, p
}

func TestBackupHostWithThePoolIsPreferred(t *testing.T) {
	diskDir := Pool{Free: 100}
	for name, c := range map[string]struct {
		h2, h3 []Pool
		want   string
	}{
		"both have it":      {[]Pool{{Name: "ssd", Free: 10}}, []Pool{{Name: "ssd", Free: 99}}, "h2"},
		"neither has it":    {[]Pool{diskDir}, []Pool{diskDir}, "h2"},
		"only one has it":   {[]Pool{diskDir, {Name: "hdd", Free: 99}}, []Pool{{Name: "ssd", Free: 10}}, "h3"},
		"one is full":       {[]Pool{diskDir, {Name: "ssd", Free: 9}}, []Pool{{Name: "ssd", Free: 10}}, "h3"},
		"one has a standin": {nil, []Pool{{Name: "ssd-hamgr", Free: 10}}, "h3"},
	} {
		if got, why := ChooseBackup(poolCluster(map[string][]Pool{"h2": c.h2, "h3": c.h3})); got != c.want {
			t.Errorf("%s: got %q (%s), want %s", name, got, why, c.want)
		}
	}
}

func TestCapacityCountsEachFileSystem(t *testing.T) {
	for name, c := range map[string]struct {
		h3    []Pool
		short []string
	}{
		"not known":             {nil, nil},
		"the pool has space":    {[]Pool{{}, {Name: "ssd", FileSystem: 1, Free: 30}}, nil},
		"the pool takes two":    {[]Pool{{}, {Name: "ssd", FileSystem: 1, Free: 29}}, []string{"g3"}},
		"disk_dir takes one":    {[]Pool{{Free: 10}, {Name: "ssd", FileSystem: 1, Free: 20}}, nil},
		"another pool is empty": {[]Pool{{Free: 19}, {Name: "hdd", FileSystem: 1, Free: 99}}, []string{"g2", "g3"}},
	} {
		s, v, p := poolCluster(map[string][]Pool{"h3": c.h3})
		for _, p.Domain = range []string{"g1", "g2", "g3"} {
			p.Backup, p.Phase = "h2", Protected
			s.Protections[p.Domain] = p
		}
		var got Shortage
		if list := Shortages(s, v); len(list) > 0 {
			got = list[0]
		}
		if !slices.Equal(got.Guests, c.short) || c.short != nil && !strings.Contains(got.String(), "lacks the disk space") {
			t.Errorf("%s: got %v, want a shortage for %v", name, got, c.short)
		}
	}
}

func TestResizedRecordsTheStorage(t *testing.T) {
	p := Protection{Order: Order{Shared: "vda (NFS)", Origins: map[string]Origin{"vda": {Path: "/a"}}}}
	report := func(o Order) {
		if _, _, err := resized(nil, &p, Command{Protection: &Protection{Order: o}}); err != nil {
			t.Fatal(err)
		}
	}
	if report(Order{}); p.Shared == "" {
		t.Error("the report of an older host has changed the shared disks")
	}
	report(Order{Disks: true, Pools: map[string]uint64{"": 1}, Shared: "vdb (SMB)", LeftShared: true, Origins: map[string]Origin{"vdb": {Path: "/b"}}})
	if report(Order{Disks: true}); p.Shared != "vdb (SMB)" || !p.LeftShared || len(p.Pools) != 1 || len(p.Origins) != 2 {
		t.Errorf("got %+v, want the reported storage and both origins", p.Order)
	}
	if level := (State{Protections: map[string]Protection{"g1": p}}).Needs(); level >= Since["Protection.pools"] {
		t.Errorf("got the level %d, which would prevent a downgrade", level)
	}
	if report(Order{}); p.Shared != "" || p.LeftShared || p.Pools != nil {
		t.Errorf("got %+v for a guest without disks", p.Order)
	}
}
