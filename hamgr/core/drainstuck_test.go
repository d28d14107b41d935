package core

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestDrainIsStuck(t *testing.T) {
	solo := otherGuest("g1", "h1", "", Solo)
	for name, c := range map[string]struct {
		edits     []edit
		available string
		want      bool
	}{
		"a third host is available": {nil, "h1 h2 h3", false},
		"the third host is down":    {nil, "h1 h2", true},
		"there is no third host":    {[]edit{withoutH3}, "h1 h2", false},
		"solo, and alone":           {[]edit{solo, withoutH3}, "h1", true},
		"another guest can leave":   {[]edit{otherGuest("g2", "h1", "", Solo)}, "h1 h2", false},
		"nothing runs":              {[]edit{otherGuest("g1", "h1", "", Lost)}, "h1", false},
		"a stopped guest can leave": {[]edit{otherGuest("g2", "h1", "", Off)}, "h1 h2", false},
		"stopped, and alone":        {[]edit{otherGuest("g1", "h1", "", Off)}, "h1", true},
		"a lost guest is no help":   {[]edit{otherGuest("g2", "h1", "", Lost)}, "h1 h2", true},
	} {
		s := situationAfter(t, c.edits...)
		guests := slices.Collect(maps.Values(s.Protections))
		wantEqual(t, name, s.DrainIsStuck("h1", guests, strings.Fields(c.available)), c.want)
		wantEqual(t, name+": the state was changed", s.Nodes["h1"].Drained, false)
	}
}

func TestAdviceWithoutAQuorumNeedsNoLeader(t *testing.T) {
	s := situationAfter(t)
	s.Managers, s.AutoManagers = map[string]string{"h1": "", "h2": ""}, false
	wantEqual(t, "with a quorum", strings.Contains(quorumAdvice(s.State, s.View), "manager auto"), true)
	wantEqual(t, "without one", quorumAdvice(s.State, s.without("h2")), "start h2")
}
