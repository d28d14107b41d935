package core

import (
	"slices"
	"strings"
	"testing"
)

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
