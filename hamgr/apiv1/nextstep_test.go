package apiv1

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestNextStep(t *testing.T) {
	const (
		idle      = "nothing to do: it is protected"
		attention = "it needs attention: it is protected, but "
		noQuorum  = "it would not survive the failure of h2 or h3: no quorum; start h1"
		noSeed    = "its disks cannot be seeded on h1: no space"
		replace   = "; if h1 cannot be repaired, replace it"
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
		cause      func(*Status)
		next, want string
	}{
		"healthy":           {func(*Status) {}, idle, idle},
		"one host of three": {oneDead, idle, attention + noQuorum + replace},
		"no host is down":   {needsBoth, idle, attention + noQuorum},
		"the host that is down has no vote": {
			func(s *Status) { oneDead(s); s.Nodes[0].Manager = false }, idle, attention + noQuorum},
		"the leader has work": {oneDead, "move it from h2 to h3", "move it from h2 to h3"},
		"unknown guest": {
			func(s *Status) { oneDead(s); s.Protections = nil }, idle, idle},
		"another guest is at risk": {
			func(s *Status) {
				s.Nodes[0].State, s.Limits = "silent", []core.Limit{limit("h2", "db1", "no quorum", "start h1")}
			}, idle, idle},
		"different effects without a remedy": {
			func(s *Status) {
				s.Nodes[0].State = "silent"
				s.Limits = []core.Limit{limit("h2", "web1", "lost", ""), limit("h3", "web1", "isolated", "")}
			}, idle, attention + "it would not survive the failure of h2: lost; " +
				"also, it would not survive the failure of h3: isolated"},
		"primary is unreachable": {func(s *Status) { s.Nodes[1].State = "silent" }, idle,
			attention + "h2 is unreachable; check the host and its network"},
		"backup host is unreachable": {func(s *Status) { s.Nodes[2].State = "silent" }, idle,
			attention + "h3 is unreachable; check the host and its network"},
		"backup host has a minor problem": {func(s *Status) { s.Nodes[2].Problem = "bad settings" }, idle, idle},
		"degraded": {func(s *Status) { s.Protections[0].ProbeFailed = "port 80 is closed" }, idle,
			attention + "port 80 is closed; check the service inside the guest"},
		"degraded and at risk": {
			func(s *Status) { oneDead(s); s.Protections[0].Degraded = "vda is full" },
			attention + "vda is full", attention + "vda is full; also, " + noQuorum + replace},
		"a fault that the leader has named": {
			func(s *Status) { s.Protections[0].Seed = core.SeedState{Host: "h1", Problem: "no space"} },
			attention + noSeed, attention + noSeed},
		"a fault without advice": {func(s *Status) { s.Protections[0].Degraded = "vda is full" }, idle,
			attention + "vda is full"},
		"the leader has work for a degraded guest": {func(s *Status) { s.Protections[0].Degraded = "vda is full" },
			"move it from h2 to h3", "move it from h2 to h3"},
		"two managers are down": {
			func(s *Status) {
				oneDead(s)
				s.Nodes = append(s.Nodes, NodeStatus{Node: core.Node{Name: "h4"}, Manager: true, State: "silent"})
			}, idle, attention + noQuorum + "; if h1 or h4 cannot be repaired, replace it"},
		"advisory": {func(s *Status) { s.Protections[0].Stats = &Stats{ClockLoss: 2} }, idle, idle},
		"suspended": {func(s *Status) { s.Protections[0].Suspended = true },
			idle + ", and suspended", idle + ", and suspended"},
		"asleep": {func(s *Status) { s.Protections[0].Stats = &Stats{Asleep: true} }, idle,
			attention + "web1 is asleep (suspended to RAM); to wake it, run virsh dompmwakeup web1 on h2"},
		"panicked": {func(s *Status) { s.Protections[0].Stats = &Stats{Panicked: true} }, idle,
			attention + "web1 is paused after a kernel panic; to reboot it, run virsh reset web1 and virsh resume web1 on h2"},
		"off": {func(s *Status) { s.Protections[0].Phase, s.Nodes[2].State = core.Off, "silent" },
			"nothing to do: it is off", "nothing to do: it is off"},
		"solo under an older leader": {func(s *Status) { s.Protections[0].Phase = core.Solo },
			"nothing to do until noon: replication is paused", "it needs attention until noon: replication is paused"},
	} {
		t.Run(name, func(t *testing.T) {
			s := Status{Index: 1, Leader: "h2", Protections: make([]ProtectionStatus, 1)}
			for _, host := range []string{"h1", "h2", "h3"} {
				s.Nodes = append(s.Nodes, NodeStatus{Node: core.Node{Name: host}, Manager: true, State: "alive", LastHeardMS: new(int64)})
			}
			p := &s.Protections[0]
			p.Domain, p.Phase, p.Primary, p.Backup = "web1", core.Protected, "h2", "h3"
			c.cause(&s)

			e := core.Explanation{Domain: "web1", Phase: p.Phase, Next: c.next}
			for _, by := range []string{"the leader", "the client"} {
				if e.Next = evaluated(s).NextStep(e); e.Next != c.want {
					t.Errorf("%s: got %q, want %q", by, e.Next, c.want)
				}
			}
		})
	}
}
