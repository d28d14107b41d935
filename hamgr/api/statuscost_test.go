package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// unchangingCluster is led by h0. It implements only what status and metrics need.
type unchangingCluster struct {
	Cluster
	Alarms
	state core.State
}

func (c unchangingCluster) State() core.State                       { return c.state }
func (unchangingCluster) IsLeader() bool                            { return true }
func (unchangingCluster) Leader() (name, addr string)               { return "h0", "" }
func (unchangingCluster) Faults() []core.Unfit                      { return nil }
func (unchangingCluster) Check(context.Context) []apiv1.CheckResult { return nil }

// leaderOfSite returns the API of an idle cluster's leader. decisions grows whenever a failure is simulated.
func leaderOfSite(hostCount, guests int) (h http.Handler, decisions *int) {
	s, v := largeCluster(guests, "healthy")
	host := func(i int) string { return fmt.Sprint("h", i%hostCount) }
	s.Nodes, v.Alive, v.MemoryFree = map[string]core.Node{}, nil, map[string]uint64{}
	for i := range hostCount {
		s.Nodes[host(i)] = core.Node{Name: host(i), RunID: core.NewRunID("r")}
		v.Alive, v.MemoryFree[host(i)] = append(v.Alive, host(i)), 1<<40
	}
	for i := range guests {
		p := s.Protections[fmt.Sprint("g", i)]
		p.Primary, p.Backup, p.OutputFenced = host(i), host(i+1), true
		s.Protections[p.Domain] = p
	}
	decisions = new(int)
	v.Released = func(string, string) bool { *decisions++; return false }
	c := unchangingCluster{state: s}
	server := &Server{
		Node: "h0", Cluster: c, Alarms: c, Network: c, Host: hosts.Local(), View: func() core.View { return v },
		Liveness: func() map[string]NodeLiveness { return map[string]NodeLiveness{} },
	}
	return server.Handler(), decisions
}

func TestStatusAndMetricsGrowNoFasterThanTheGuests(t *testing.T) {
	for _, path := range []string{"/v1/status", "/metrics"} {
		perGuest := func(hostCount, guests int) float64 {
			h, decisions := leaderOfSite(hostCount, guests)
			get := func() {
				w := httptest.NewRecorder()
				if h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil)); w.Code != http.StatusOK {
					t.Fatalf("%s: got %d %s", path, w.Code, w.Body)
				}
			}
			get()
			first := *decisions
			allocations := testing.AllocsPerRun(1, get)
			if first == 0 || *decisions != first {
				t.Errorf("%s: got %d simulated decisions and then %d more, want some and then none", path, first,
					*decisions-first)
			}
			return allocations / float64(guests)
		}
		if small, large := perGuest(8, 200), perGuest(32, 2000); large > small {
			t.Errorf("%s: got %.0f allocations for each of 2,000 guests, and %.0f for each of 200", path, large, small)
		}
	}
}

// BenchmarkStatus measures the requests that monitors repeat.
func BenchmarkStatus(b *testing.B) {
	for _, path := range []string{"/v1/status", "/metrics"} {
		for _, size := range [][2]int{{8, 200}, {64, 4000}} {
			b.Run(fmt.Sprint(path, "/", size[1]), func(b *testing.B) {
				h, _ := leaderOfSite(size[0], size[1])
				get := func() { h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)) }
				get()
				for b.Loop() {
					get()
				}
			})
		}
	}
}
