package agent

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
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

// withGuest returns the state after s, in which p is the only protection.
func withGuest(s core.State, p core.Protection) core.State {
	return core.State{Index: s.Index + 1, Protections: map[string]core.Protection{p.Domain: p}}
}

func TestJobEndsWithTheProtectionOfItsGuest(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"unprotected":               func(p *core.Protection) { p.Domain, p.Primary = "other", "h1" },
		"replaced by another guest": func(p *core.Protection) { p.UUID = "another" },
	} {
		a, s, _ := leasedAgent(t)
		p := s.Protections["web1"]
		change(&p)
		a.reconcile(withGuest(s, p), false)
		if got := a.jobs()[0].Order(); got != nil {
			t.Errorf("%s: got the order %+v, want none", name, got)
		}
	}
}

func TestNewGuestThatIsOffGetsANoteButNoJob(t *testing.T) {
	a, s := newAgent(t), core.State{Index: 1}
	a.reconcile(s, false)
	p := core.Protection{Order: core.Order{Domain: "db", UUID: "u1"}, Owner: core.Owner{Primary: "h1", Phase: core.Off}}
	a.reconcile(withGuest(s, p), false)
	if _, noted := a.node.Notes.List()["db"]; !noted || a.hasJob("db") {
		t.Errorf("got a note: %t, and a job: %t, want only the note", noted, a.hasJob("db"))
	}
}

func TestRunningGuestHasOneJobAtATime(t *testing.T) {
	a := newBench(t).a
	p := core.Protection{Order: core.Order{Domain: "db", UUID: "u1"}, Owner: core.Owner{Primary: "h1", Phase: core.Solo}}
	var last *primary.Job
	for range 2 { // The second job replaces one that is over.
		ctx, end := context.WithCancel(t.Context())
		a.ctx = ctx
		s := withGuest(a.agreed(), p)
		a.reconcile(s, false)
		job := a.guests["db"]
		p.Generation++
		a.reconcile(withGuest(s, p), false)
		end()
		if job == nil || job == last || a.guests["db"] != job || job.Order().Generation != p.Generation {
			t.Fatal("want a new job, which also gets the next order")
		}
		check.Receive(t, job.Done(), "the job ends")
		last = job
	}
}
