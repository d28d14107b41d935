package api

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// BenchmarkLeader measures the leader's work in a cluster of ten hosts.
func BenchmarkLeader(b *testing.B) {
	for _, guests := range []int{20, 200, 2000} {
		for _, situation := range []string{"healthy", "draining", "solo"} {
			s, v := largeCluster(guests, situation)
			run := func(what string, f func()) {
				b.Run(fmt.Sprintf("%s/%s/%d", what, situation, guests), func(b *testing.B) {
					for b.Loop() {
						f()
					}
				})
			}
			status := apiv1.Status{Index: 1, Leader: "h0"}
			for _, p := range s.Protections {
				status.Protections = append(status.Protections, apiv1.ProtectionStatus{Protection: p})
			}
			run("decide", func() { core.Decide(s, v) })
			run("problems", func() { // as collectStatus does it
				status.Limits, status.Shortages = core.Limits(s, v), core.Shortages(s, v)
				core.Waits(s, v)
				status.Problems = status.Evaluate(s, v.Now)
			})
			run("encode", func() { _, _ = json.Marshal(status) })
		}
	}
}

func largeCluster(guests int, situation string) (core.State, core.View) {
	s := core.State{
		Index: 1, Nodes: map[string]core.Node{}, Protections: map[string]core.Protection{},
		Managers: map[string]string{"h0": "", "h1": "", "h2": ""}, Events: make([]core.Event, 256),
	}
	v := core.View{
		Now:         time.Now(),
		Dead:        func(string) (bool, string) { return false, "" },
		HostSilence: func(string) time.Duration { return 0 },
	}
	host := func(i int) string { return fmt.Sprint("h", i%10) }
	for i := range 10 {
		s.Nodes[host(i)] = core.Node{Name: host(i), RunID: core.NewRunID("r"), Drained: i == 9 && situation == "draining"}
		v.Alive = append(v.Alive, host(i))
	}
	for i := range guests {
		var p core.Protection
		p.Domain, p.UUID, p.Mode, p.Disks, p.Memory = fmt.Sprint("g", i), fmt.Sprint("u", i), core.Buffer, true, 1<<30
		p.Primary, p.Phase, p.Generation = host(i), core.Solo, 1
		if situation != "solo" {
			p.Backup, p.BackupRunID, p.Phase = host(i+1), core.NewRunID("r"), core.Protected
		}
		s.Protections[p.Domain] = p
	}
	return s, v
}
