package node

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
)

// exampleSite has three hosts with guests of one size. Each guest and each replica uses its full share of memory.
type exampleSite struct {
	core.State
	usable, guestMemory uint64 // bytes
}

var exampleHosts = []string{"h1", "h2", "h3"}

func (s exampleSite) replicaMemory() uint64 {
	return s.guestMemory + storage.StageAllowance(s.guestMemory)
}

func (s exampleSite) available(host string) uint64 {
	var used uint64
	for _, p := range s.Protections {
		switch host {
		case p.Primary:
			used += s.guestMemory
		case p.Backup:
			used += s.replicaMemory()
		}
	}
	return s.usable - min(s.usable, used)
}

func (s exampleSite) view() core.View {
	v := core.View{
		Alive: exampleHosts, MemoryFree: map[string]uint64{}, Dead: func(string) (bool, string) { return false, "" },
	}
	for _, host := range exampleHosts {
		v.MemoryFree[host] = roomForReplicas(s.available(host))
	}
	return v
}

// fill starts and protects guests on each host in turn, until the next one would use up the N+1 capacity.
func (s exampleSite) fill(t *testing.T) {
	t.Helper()
	for i := 0; ; i++ {
		p := core.Protection{Order: core.Order{Domain: fmt.Sprint("g", i), Mode: core.Buffer, Memory: s.guestMemory}}
		p.Primary = exampleHosts[i%len(exampleHosts)]
		s.Protections[p.Domain] = p
		v := s.view() // The guest already runs.
		delete(s.Protections, p.Domain)

		var why string
		if p.Backup, why = core.ChooseBackup(s.State, v, p); p.Backup == "" {
			t.Fatalf("got no backup host for %s (%s), want a warning first", p.Domain, why)
		}
		if len(core.NewShortages(s.State, v, p)) > 0 {
			return
		}
		must(t, new(Node).checkReplicaFits(s.guestMemory, s.available(p.Backup)))
		p.Phase = core.Protected
		s.Protections[p.Domain] = p
	}
}

func TestRecipeSizesThreeHosts(t *testing.T) {
	const hostGiB, reserveGiB, guestGiB = 256, 16, 16
	s := exampleSite{usable: (hostGiB - reserveGiB) << 30, guestMemory: guestGiB << 30}
	s.Nodes, s.Protections = map[string]core.Node{}, map[string]core.Protection{}
	for _, host := range exampleHosts {
		s.Nodes[host] = core.Node{Name: host, RunID: core.NewRunID(host)}
	}
	s.fill(t)
	if got := core.Shortages(s.State, s.view()); len(got) > 0 {
		t.Errorf("got the shortages %v, want none", got)
	}

	page, err := os.ReadFile("../../../docs/reference/sizing.md")
	must(t, err)
	guests, usableGiB, replicaGiB := len(s.Protections), s.usable>>30, s.replicaMemory()>>30
	for _, want := range []string{
		fmt.Sprintf("%d GiB each have room for **%d guests** of %d GiB", hostGiB, guests, guestGiB),
		fmt.Sprintf("| %d GiB - %d GiB | %d GiB |", hostGiB, reserveGiB, usableGiB),
		fmt.Sprintf("| %d GiB + %d GiB | %d GiB |", guestGiB, replicaGiB-guestGiB, replicaGiB),
		fmt.Sprintf("| %d GiB / %d GiB | %d guests |", usableGiB, replicaGiB, guests),
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("docs/reference/sizing.md lacks %q", want)
		}
	}
}
