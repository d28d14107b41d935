package core

import (
	"strings"
	"testing"
	"time"
)

func TestManagerWithoutItsLogIsReplaced(t *testing.T) {
	now := time.Now()
	fault := func(kind PartKind, health Health, age time.Duration) []PartRecord {
		return []PartRecord{{Part: Part{Kind: kind, Health: health}, Since: now.Add(-age)}}
	}
	type parts = map[string][]PartRecord
	failed, justFull := fault(StatePart, HealthFailed, 0), fault(StatePart, HealthFull, time.Second)
	const removed, repair = string(ManagerRemoved) + " h2", "repair the disk with hamgr's state on h2"
	for name, c := range map[string]struct {
		managers     string
		parts        parts
		want, advice string
	}{
		"failed":         {"h1 h2 h3", parts{"h2": failed}, removed, repair},
		"just full":      {"h1 h2 h3", parts{"h2": justFull}, "", repair},
		"full for long":  {"h1 h2 h3", parts{"h2": fault(StatePart, HealthFull, time.Hour)}, removed, repair},
		"healthy":        {"h1 h2 h3", parts{"h2": fault(StatePart, HealthOK, time.Hour)}, "", ""},
		"another disk":   {"h1 h2 h3", parts{"h2": fault(StoragePart, HealthFailed, 0)}, "", ""},
		"no successor":   {"h1 h2 h3", parts{"h2": failed, "h4": justFull}, "", repair},
		"no majority":    {"h1 h2 h3", parts{"h2": failed, "h3": justFull}, "", repair + " and h3"},
		"an even number": {"h1 h2 h3 h4", parts{"h2": failed}, removed, repair},
		"the successor":  {"h1 h3", parts{"h2": failed}, string(ManagerAdded) + " h4", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := State{Nodes: map[string]Node{}, Managers: map[string]string{}, Parts: c.parts, AutoManagers: true}
			v := View{Now: now, Self: "h1", Alive: []string{"h1", "h2", "h3", "h4"}}
			for _, host := range v.Alive {
				s.Nodes[host] = Node{Name: host}
			}
			for host := range strings.FieldsSeq(c.managers) {
				s.Managers[host] = host
			}

			got := ""
			if next := (&decider{state: s, view: v}).nextVote(); next.Node != nil {
				got = string(next.Kind) + " " + next.Node.Name
			}
			if advice := quorumAdvice(s, v); got != c.want || advice != c.advice {
				t.Errorf("got %q and the advice %q, want %q and %q", got, advice, c.want, c.advice)
			}
		})
	}
}

func TestAdviceWithoutAQuorumNeedsNoLeader(t *testing.T) {
	s := situationAfter(t)
	s.Managers, s.AutoManagers = map[string]string{"h1": "", "h2": ""}, false
	wantEqual(t, "with a quorum", strings.Contains(quorumAdvice(s.State, s.View), "manager auto"), true)
	wantEqual(t, "without one", quorumAdvice(s.State, s.without("h2")), "start h2")
}
