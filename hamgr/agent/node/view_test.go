package node

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func runningOn(host string) core.Protection { return core.Protection{Owner: core.Owner{Primary: host}} }

func TestViewSelectsWhatConcernsTheHost(t *testing.T) {
	s := core.State{
		Index:       1,
		Protections: map[string]core.Protection{},
		Ended: map[string]core.Ended{
			"ended": {Primary: "h1"}, "outdated": {Primary: "h2", OlderOn: "h1"},
			"ended elsewhere": {Primary: "h2"}, "foreign": {Primary: "h1"},
		},
	}
	for name, change := range map[string]func(*core.Protection){
		"primary":   func(p *core.Protection) { p.Primary = "h1" },
		"backup":    func(p *core.Protection) { p.Backup = "h1" },
		"former":    func(p *core.Protection) { p.Former = "h1" },
		"stale":     func(p *core.Protection) { p.Spare.Node = "h1" },
		"duplicate": func(p *core.Protection) { p.Copies = []string{"h1"} },
		"lost":      func(p *core.Protection) { p.Phase = core.Lost },
		"dependent": func(p *core.Protection) { p.After = []string{"primary"} },
		"foreign":   func(p *core.Protection) { p.After = []string{"backup"} },
		"function":  func(p *core.Protection) { p.Primary, p.Function = "h1", true },
	} {
		p := runningOn("h2")
		change(&p)
		s.Protections[name] = p
	}
	v := (&Node{Config: Config{Name: "h1"}}).View(s)

	want := []string{"backup", "dependent", "duplicate", "former", "lost", "primary", "stale"}
	if got := slices.Sorted(maps.Keys(v.Own.Protections)); !slices.Equal(got, want) {
		t.Errorf("got the protections %v, want %v", got, want)
	}
	if got, want := slices.Sorted(maps.Keys(v.Own.Ended)), []string{"ended", "outdated"}; !slices.Equal(got, want) {
		t.Errorf("got the ended protections %v, want %v", got, want)
	}
	if v.Own.Index != s.Index || len(v.Guests.Protections) != len(s.Protections)-1 {
		t.Errorf("got index %d and %d guests, want the state without its function", v.Own.Index, len(v.Guests.Protections))
	}
}

func TestViewIsComputedOncePerState(t *testing.T) {
	s := core.State{Index: 1, Protections: map[string]core.Protection{"function": {Order: core.Order{Function: true}}}}
	for i := range 4000 {
		s.Protections[fmt.Sprint("g", i)] = runningOn(fmt.Sprint("h", i%64))
	}
	n := &Node{Config: Config{Name: "h1"}}
	guests := n.View(s).Guests
	if allocations := testing.AllocsPerRun(3, func() { n.View(s); n.View(guests) }); allocations > 0 {
		t.Errorf("an unchanged state took %.0f allocations, want none", allocations)
	}

	s.Index++
	if got := n.View(s).Own.Index; got != s.Index {
		t.Errorf("got index %d, want %d", got, s.Index)
	}
	s.Protections = map[string]core.Protection{"g1": runningOn("h1")}
	if got := n.View(s).Own.Protections; len(got) != 1 {
		t.Errorf("got %d protections from another state with the same index, want 1", len(got))
	}
	s.Ended = map[string]core.Ended{"g2": {Primary: "h1"}}
	if got := n.View(s).Own.Ended; len(got) != 1 {
		t.Errorf("got %d ended protections from another state with the same index, want 1", len(got))
	}
}
