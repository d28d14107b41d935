package apiv1

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestConcerns(t *testing.T) {
	const (
		noQuorum = "it would not survive the failure of h2 or h3: no quorum; start h1"
		replace  = "; if h1 cannot be repaired, replace it"
	)
	limit := func(node, guest, why, do string) core.Limit {
		return core.Limit{Nodes: []string{node}, Guests: []string{guest}, Why: why, Do: do}
	}
	needsBoth := func(s *Status) {
		s.Limits = []core.Limit{limit("h2", "web1", "no quorum", "start h1"), limit("h3", "web1", "no quorum", "start h1")}
	}
	oneDead := func(s *Status) {
		needsBoth(s)
		s.Nodes[0].State = "silent"
	}
	for name, c := range map[string]struct {
		cause func(*Status)
		want  string
	}{
		"healthy":                           {func(*Status) {}, ""},
		"one host of three":                 {oneDead, noQuorum + replace},
		"no host is down":                   {needsBoth, noQuorum},
		"the host that is down has no vote": {func(s *Status) { oneDead(s); s.Nodes[0].Manager = false }, noQuorum},
		"unknown guest":                     {func(s *Status) { oneDead(s); s.Protections = nil }, ""},
		"another guest is at risk": {
			func(s *Status) {
				s.Nodes[0].State, s.Limits = "silent", []core.Limit{limit("h2", "db1", "no quorum", "start h1")}
			}, ""},
		"different effects without a remedy": {
			func(s *Status) {
				s.Nodes[0].State = "silent"
				s.Limits = []core.Limit{limit("h2", "web1", "lost", ""), limit("h3", "web1", "isolated", "")}
			}, "it would not survive the failure of h2: lost; |it would not survive the failure of h3: isolated; "},
		"primary is unreachable": {func(s *Status) { s.Nodes[1].State = "silent" },
			"h2 is unreachable; check the host and its network"},
		"backup host is unreachable": {func(s *Status) { s.Nodes[2].State = "silent" },
			"h3 is unreachable; check the host and its network"},
		"backup host has a minor problem": {func(s *Status) { s.Nodes[2].Problem = "bad settings" }, ""},
		"degraded": {func(s *Status) { s.Protections[0].ProbeFailed = "port 80 is closed" },
			"port 80 is closed; check the service inside the guest"},
		"degraded and at risk": {
			func(s *Status) { oneDead(s); s.Protections[0].Degraded = "vda is full" }, noQuorum + replace + "|vda is full; "},
		"a failed seed": {func(s *Status) { s.Protections[0].Seed = core.SeedState{Host: "h1", Problem: "no space"} },
			"its disks cannot be seeded on h1: no space; fix the cause, or repeat the drain or the move with --no-seed"},
		"two managers are down": {
			func(s *Status) {
				oneDead(s)
				s.Nodes = append(s.Nodes, NodeStatus{Node: core.Node{Name: "h4"}, Manager: true, State: "silent"})
			}, noQuorum + "; if h1 or h4 cannot be repaired, replace it"},
		"advisory":  {func(s *Status) { s.Protections[0].Stats = &Stats{ClockLoss: 2} }, ""},
		"suspended": {func(s *Status) { s.Protections[0].Suspended = true }, ""},
		"asleep": {func(s *Status) { s.Protections[0].Stats = &Stats{Asleep: true} },
			"web1 is asleep (suspended to RAM); to wake it, run virsh dompmwakeup web1 on h2"},
		"panicked": {func(s *Status) { s.Protections[0].Stats = &Stats{Panicked: true} },
			"web1 is paused after a kernel panic; to reboot it, run virsh reset web1 and virsh resume web1 on h2"},
		"off": {func(s *Status) { s.Protections[0].Phase, s.Nodes[2].State = core.Off, "silent" }, ""},
		"off, with a fault": {
			func(s *Status) { s.Protections[0].Phase, s.Protections[0].Degraded = core.Off, "vda is full" }, "vda is full; "},
	} {
		t.Run(name, func(t *testing.T) {
			s := Status{Index: 1, Leader: "h2", Protections: make([]ProtectionStatus, 1)}
			for _, host := range []string{"h1", "h2", "h3"} {
				s.Nodes = append(s.Nodes, NodeStatus{Node: core.Node{Name: host}, Manager: true, State: "alive", LastHeardMS: new(int64)})
			}
			p := &s.Protections[0]
			p.Domain, p.Phase, p.Primary, p.Backup = "web1", core.Protected, "h2", "h3"
			c.cause(&s)

			var got []string
			for _, concern := range evaluated(s).Concerns("web1") {
				got = append(got, concern.What+"; "+concern.Remedy)
			}
			if strings.Join(got, "|") != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
