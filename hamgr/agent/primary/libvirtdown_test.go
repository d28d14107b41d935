package primary

import (
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// disconnectedLibvirt sets the flag by reflection, because libvirt's test driver cannot lose its connection.
func disconnectedLibvirt() *virt.Host {
	h := &virt.Host{}
	down := reflect.ValueOf(h).Elem().FieldByName("down")
	reflect.NewAt(down.Type(), down.Addr().UnsafePointer()).Interface().(*atomic.Bool).Store(true)
	return h
}

func TestDecisionIsAwaitedWhileLibvirtIsDown(t *testing.T) {
	const soon = 10*decisionPollInterval + decisionPollInterval/2
	next := guestIn(core.Buffer, core.Solo)
	next.Generation++
	for name, c := range map[string]struct {
		decide func(*Job)
		want   time.Duration
	}{
		"no decision":             {func(*Job) {}, decisionTimeout},
		"the replica is given up": {func(j *Job) { j.Update(core.State{}, next) }, 11 * decisionPollInterval},
		"the protection ends":     {func(j *Job) { j.End(core.State{}) }, 11 * decisionPollInterval},
	} {
		synctest.Test(t, func(t *testing.T) {
			j := newJob(t, &fakeCluster{}, guestIn(core.Buffer, core.Protected))
			j.node.Libvirt = disconnectedLibvirt()
			time.AfterFunc(soon, func() { c.decide(j) })
			began := time.Now()
			j.awaitDecision(1)
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: got a wait of %v, want %v", name, got, c.want)
			}
		})
	}
}

type releasingBuffer struct{ bufferqdisc.Buffer }

func (releasingBuffer) Stats() bufferqdisc.Stats { return bufferqdisc.Stats{} }

func TestWhatNoLongerDelaysARestart(t *testing.T) {
	for name, change := range map[string]func(*Job){
		"a session without libvirt": func(j *Job) {
			j.stats.Update(func(s *apiv1.Stats) { s.Session = true })
			j.node.Libvirt = disconnectedLibvirt()
		},
		"a buffer that holds nothing": func(j *Job) { j.network.set(releasingBuffer{}, nil) },
		"a protection that has ended": func(j *Job) {
			j.network.set(holdingBuffer{}, nil)
			j.End(core.State{})
		},
	} {
		j := newJob(t, &fakeCluster{}, guestIn(core.Buffer, core.Solo))
		if change(j); j.LeavingSession() {
			t.Errorf("%s: got a guest that is still leaving its session", name)
		}
	}
}
