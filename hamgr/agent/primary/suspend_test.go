package primary

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestAResumedGuestIsNotSuspendedAgain: the next checkpoint, and with it the guest's output, waits until the cluster
// knows that the guest's user has let it run. Else a failover would have it stand still.
func TestAResumedGuestIsNotSuspendedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{answers: []error{errors.New("no leader"), errors.New("no leader"), nil}}
		j := newJob(t, c, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Phase: core.Protected}, Remarks: core.Remarks{Suspended: true}})
		s := j.stream
		s.initial, s.suspended, s.sent = *j.Order(), true, time.Now()
		if err := s.awaitResumed(); err != nil {
			t.Fatal(err)
		}
		if len(c.proposed) != 3 || c.proposed[2] != core.Resumed {
			t.Errorf("it goes on after the cluster was told %v", c.proposed)
		}
		j.senders.Wait()
	})
}

// TestMayStop: QEMU ends when a checkpoint meets a guest that sleeps, or one whose state has no way to "colo".
func TestMayStop(t *testing.T) {
	for _, c := range []struct {
		is            string
		moving        bool
		sleeps, taken bool // it is waited for, or its backup takes it over
	}{
		{is: "running"}, {is: "running", moving: true}, {is: "paused"}, {is: "paused", moving: true}, {is: "watchdog"}, {is: "shutdown", sleeps: true},
		{is: "suspended", sleeps: true}, {is: "suspended", moving: true, sleeps: true, taken: true},
		{is: "internal-error", taken: true}, {is: "prelaunch"}, {is: "prelaunch", moving: true, taken: true},
	} {
		if sleeps, err := mayStop(c.is, c.moving); sleeps != c.sleeps || errors.Is(err, protocol.ErrHung) != c.taken {
			t.Errorf("%+v: sleeps %v, %v", c, sleeps, err)
		}
	}
}
