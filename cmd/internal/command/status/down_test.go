package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// outage has the unreachable hosts h2 to h5.
func outage() (s *apiv1.Status, add func(name, host string, phase core.Phase) *apiv1.ProtectionStatus) {
	s = &apiv1.Status{Node: "h1", Leader: "h1", Index: 1}
	for i, state := range []string{"alive", "silent", "silent", "silent", "silent"} {
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: fmt.Sprint("h", i+1)}, State: state})
	}
	return s, func(name, host string, phase core.Phase) *apiv1.ProtectionStatus {
		var p apiv1.ProtectionStatus
		p.Domain, p.Primary, p.Phase = name, host, phase
		s.Protections = append(s.Protections, p)
		return &s.Protections[len(s.Protections)-1]
	}
}

func overviewOf(s *apiv1.Status) []string {
	var out strings.Builder
	showOverview(&out, statusResult{Status: *s}, false)
	return strings.Split(strings.TrimSpace(out.String()), "\n")
}

func TestOverviewOpensWithTheGuestsThatAreDown(t *testing.T) {
	s, add := outage()
	for i := range 30 {
		add(fmt.Sprintf("a%02d", i), "h1", core.Solo)
		add(fmt.Sprintf("b%02d", i), "h2", core.Off)
	}
	add("v", "h2", core.Lost)
	add("w", "h2", core.Protected).Waiting = "both of its hosts are down"
	add("x", "h2", core.Syncing)
	add("y", "h1", core.Off).Refused = map[string]string{"h1": "its disk is missing"}
	add("z", "h1", core.Recovering)

	lines := overviewOf(s)
	for i, want := range map[int]string{
		0: "warning: 5 guests are down (1 lost, 1 waiting, 1 on an unreachable host, 1 failed to start, 1 recovering)",
		1: "warning: h2 is unreachable; check the host and its network; 3 similar messages concern h3, h4, h5",
		3: "v ", 4: "w ", 5: "x ", 6: "y ", 7: "z ", 8: "a00 ", 68: "v is lost",
		73: "a00 is solo; if this persists, run hamgr explain a00; 29 similar messages concern a01, a02,",
	} {
		if !strings.HasPrefix(lines[i], want) {
			t.Errorf("line %d: got %q, want %q", i, lines[i], want)
		}
	}
	if rest := lines[74:]; len(rest) > 2 || !strings.Contains(strings.Join(rest, ""), "similar messages concern b0") {
		t.Errorf("got %q, want the guests that are off to share a line", rest)
	}
}

func TestCountOfGuestsThatAreDown(t *testing.T) {
	s, add := outage()
	add("a", "h1", core.Protected)
	if got := overviewOf(s)[0]; strings.Contains(got, "guest") {
		t.Errorf("got %q, want no count", got)
	}
	add("b", "h2", core.Protected)
	if got, want := overviewOf(s)[0], "warning: 1 guest may be down (1 on an unreachable host)"; got != want {
		t.Errorf("before its host is declared dead: got %q, want %q", got, want)
	}
	s.Protections[1].Phase = core.Lost
	if got, want := overviewOf(s)[0], "warning: 1 guest is down (1 lost)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	s.Leader = ""
	if got, want := overviewOf(s)[0], "warning: 1 guest may be down (1 lost)"; got != want {
		t.Errorf("without a leader: got %q, want %q", got, want)
	}
}
