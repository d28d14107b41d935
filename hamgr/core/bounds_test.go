package core

import (
	"errors"
	"strings"
	"testing"
)

func TestClusterDoesNotGrowBeyondItsLimits(t *testing.T) {
	full, _ := evenSite(MaxNodes, MaxGuests)
	full.Definitions = map[string]string{"g00001": strings.Repeat("x", MaxDefinitionBytes-2), "g00002": "x"}
	roomy := full
	roomy.Nodes, roomy.Protections = withoutKey(full.Nodes, "h99"), withoutKey(full.Protections, "g00099")
	beyond := full
	beyond.Definitions = with(full.Definitions, "g00003", "from an earlier release")
	node := func(name string) *Node { return &Node{Name: name, RunID: NewRunID("run")} }
	for name, c := range map[string]struct {
		state   State
		command Command
		want    string
	}{
		"a host too many joins":      {full, Command{Kind: Admit, Node: node("new")}, "limited to 256 hosts"},
		"a host too many registers":  {full, Command{Kind: RegisterNode, Node: node("new")}, "limited to 256 hosts"},
		"the last host joins":        {roomy, Command{Kind: Admit, Node: node("new")}, ""},
		"a member registers":         {full, Command{Kind: RegisterNode, Node: node("h01")}, ""},
		"a user is added":            {full, Command{Kind: AddUser, Node: node("viewer/u")}, ""},
		"a guest too many":           {full, Command{Kind: Protect, Domain: "new"}, "limited to 16384 guests"},
		"the last guest":             {roomy, Command{Kind: Protect, Domain: "new"}, ""},
		"a guest that Apply refuses": {full, Command{Kind: Protect, Domain: "g00001"}, ""},
		"the last definition":        {full, Command{Kind: Change, Domain: "g00002", Definition: "xx"}, ""},
		"a definition too long":      {full, Command{Kind: Change, Domain: "g00002", Definition: "xxx"}, "limited to 40 MiB"},
		"a failover beyond a limit":  {beyond, Command{Kind: FailOver, Domain: "g00005"}, ""},
	} {
		_, err := c.state.LogEntry(c.command, siteTime)
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, ErrBadCommand) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestStateWithMoreGuestsThanTheLimitIsRestored(t *testing.T) {
	saved, _ := evenSite(8, MaxGuests+1)
	var reports []GuestReport
	for name, p := range saved.Protections {
		reports = append(reports, GuestReport{Node: p.Primary, Domain: name, Running: true, Note: Note{UUID: p.UUID}})
	}
	s := State{Nodes: saved.Nodes}
	c, _ := PlanRestore(saved, s, reports)
	c, err := s.LogEntry(c, siteTime)
	if err == nil {
		err = Apply(&s, 1, c)
	}
	if err != nil || len(s.Protections) != MaxGuests+1 {
		t.Errorf("got %d guests and %v, want all %d", len(s.Protections), err, MaxGuests+1)
	}
}

func TestRestoreRefusesTheSameGuestTwice(t *testing.T) {
	saved, _ := evenSite(3, 2)
	for name, change := range map[string]func(*Protection){
		"name": func(p *Protection) { p.Domain = "g00000" },
		"UUID": func(p *Protection) { p.UUID = "g00000" },
	} {
		plan := RestorePlan{Generation: 9, Protections: []Protection{saved.Protections["g00000"], saved.Protections["g00001"]}}
		change(&plan.Protections[1])
		err := Apply(&State{Nodes: saved.Nodes}, 1, Command{Kind: RestoreState, RestorePlan: &plan})
		if !errors.Is(err, ErrAlreadyProtected) {
			t.Errorf("the same %s: got %v, want ErrAlreadyProtected", name, err)
		}
	}
}
