package alarm

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/problem"
	"github.com/hamgr/hamgr/test/check"
)

// web1After returns the state after some commands about web1, which is protected before them.
func web1After(t *testing.T, commands ...core.Command) core.State {
	s := newAgreed(t).State().Clone()
	if p := s.Protections["web1"]; p.Phase != core.Protected {
		t.Fatalf("web1 is %s", p.Phase)
	}
	for _, c := range commands {
		c.Domain, c.Generation = "web1", s.Protections["web1"].Generation
		check.Must(t, core.Apply(&s, s.Index+1, c))
	}
	return s
}

func TestFailedRebootIsAProblem(t *testing.T) {
	s := web1After(t,
		core.Command{Kind: core.RebootRequested, Power: &core.Power{Time: time.Now(), Reboot: true}},
		core.Command{Kind: core.ShutDown, KeepsReboot: true},
		core.Command{Kind: core.Start},
		core.Command{Kind: core.ShutDown, Cause: "QEMU did not start"})
	if p := s.Protections["web1"]; len(problem.OfCluster(s, problem.Facts{Now: time.Now()})) == 0 {
		t.Errorf("web1 is %s after a reboot (%s), but there is no problem and no active alarm", p.Phase, p.Power.Abandoned)
	}
}

func TestRestartedGuestWithoutReplicaRaisesAnAlarm(t *testing.T) {
	s := web1After(t, core.Command{Kind: core.ShutDown}, core.Command{Kind: core.Start}, core.Command{Kind: core.Restored})
	if len(notices(s, problem.Facts{Now: time.Now().Add(24 * time.Hour)})) == 0 {
		t.Errorf("web1 has been %s for a day since its start, but there is no alarm", s.Protections["web1"].Phase)
	}
}
