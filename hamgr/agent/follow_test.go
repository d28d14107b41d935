package agent

import (
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// The protection no longer names this host, but its job has yet to end the copy here.
func TestJobLearnsThatItsGuestHasLeft(t *testing.T) {
	a, s, _ := leasedAgent(t)
	p := s.Protections["web1"]
	p.Primary, p.Backup, p.Generation = "h3", "h1", p.Generation+2
	a.reconcile(core.State{Index: s.Index + 1, Protections: map[string]core.Protection{"web1": p}}, false)
	if got := a.jobs()[0].Order(); got == nil || got.Primary != "h3" {
		t.Errorf("got the order %+v, want h3 as the primary", got)
	}
}

// An earlier process may have left a copy running of a guest that is now elsewhere.
func TestLeftoversAreAdoptedOnlyAtTheStartAndAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, states := newAgent(t), make(chan core.State)
		a.node.Cluster = steppedCluster{states: states}
		go a.follow(t.Context())
		defer close(states)
		for i, step := range []struct {
			guest    string
			restored uint64
			want     bool
		}{{"first", 0, true}, {"second", 0, false}, {"restored", 3, true}, {"later", 3, false}} {
			check.Send(t, states, core.State{
				Index: uint64(i + 1), RestoredIndex: step.restored, Ended: map[string]core.Ended{step.guest: {Primary: "h1"}},
			}, "the agent reads the state")
			synctest.Wait()
			if got := a.local.HasLeftover(step.guest); got != step.want {
				t.Errorf("the %s state: got a leftover: %t, want %t", step.guest, got, step.want)
			}
		}
	})
}

// steppedCluster makes each reader wait for the next state.
type steppedCluster struct {
	noCluster
	states <-chan core.State
}

func (c steppedCluster) State() core.State { return <-c.states }
