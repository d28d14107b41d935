package lead

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

// loggingRig is a new leader with a log. The guest g1 runs on h2, and has its replica on h3.
type loggingRig struct {
	*rig
	log      strings.Builder
	failover core.Command
}

func newLoggingRig(t *testing.T) *loggingRig {
	r := &loggingRig{rig: newRig(t), failover: core.Command{Kind: core.FailOver, Domain: "g1", Generation: 4}}
	r.Logger, r.ReplaceAfter = slog.New(slog.NewTextHandler(&r.log, nil)), time.Hour
	var p core.Protection
	p.Domain, p.Generation, p.Mode, p.Phase = "g1", 4, core.Checkpoint, core.Protected
	p.Primary, p.Backup, p.BackupRunID = "h2", "h3", "first"
	r.state.Protections["g1"] = p
	r.does(0)
	return r
}

// decides lets time pass, and runs one round of decisions.
func (r *loggingRig) decides(after time.Duration) {
	r.does(after)
	_, delays := core.DecideRound(r.state, r.View(r.rig, r.now))
	r.NoteDelays(&r.state, delays, r.now)
}

// wantLogged checks the lines since its last call.
func (r *loggingRig) wantLogged(want ...string) {
	r.Helper()
	got := strings.FieldsFunc(r.log.String(), func(c rune) bool { return c == '\n' })
	r.log.Reset()
	if len(got) != len(want) {
		r.Fatalf("got the lines %q, want %q", got, want)
	}
	for i := range want {
		if !strings.Contains(got[i], want[i]) {
			r.Errorf("got %q, want %q in it", got[i], want[i])
		}
	}
}

func (r *loggingRig) wantVeto(want core.WaitCode) {
	r.Helper()
	if got := r.View(r.rig, r.now).Veto(r.state.Protections["g1"], core.FailOver); got.Code != want {
		r.Errorf("got the veto %+v, want %q", got, want)
	}
}

func TestDelayIsLoggedWhenItChanges(t *testing.T) {
	r := newLoggingRig(t)
	r.decides(0)
	r.status["h2"] = detector.PeerStatus{Refused: true} // Its last heartbeat is recent.
	r.decides(0)
	r.wantLogged()

	r.hears("h2", detector.Silent, 1)
	for range 10 {
		r.outvoted = !r.outvoted
		r.decides(time.Millisecond)
	}
	r.wantLogged(`WARN msg="guest is waiting" domain=g1 generation=4 code=not-declared-dead host=h2 reason=`,
		`INFO msg="guest is waiting" domain=g1 generation=4 code=lease host=h2 reason=`)

	r.outvoted = true
	for range 3 * relogAfter / time.Second {
		r.decides(time.Second)
	}
	r.wantLogged("code=not-declared-dead") // The last line ends up being the current reason.

	r.decides(reasonLasts)
	r.wantLogged("code=not-declared-dead") // This is another incident.
}

func TestVetoIsLoggedOnceAndExplained(t *testing.T) {
	r := newLoggingRig(t)
	for code, backup := range map[core.WaitCode]detector.PeerStatus{
		core.WaitBackupUnheard:  {State: detector.Alive},
		core.WaitBackupStarting: {State: detector.Alive, Started: 2},
		core.WaitBackupDead:     {State: detector.Silent, Suspect: true},
	} {
		r.status["h3"] = backup
		for range 3 {
			r.NoteOutcome(r.failover, r.CheckFailover(r.rig, r.failover, r.now), r.now)
		}
		r.wantLogged(fmt.Sprintf("command=%s code=%s host=h3 reason=", core.FailOver, code))
		r.wantVeto(code)
	}

	r.failover.CannotEmit = true
	r.StillExpired(r.rig, r.failover, r.now)
	r.wantLogged("code=lease host=h2")
	r.does(reasonLasts - 1)
	r.wantVeto(core.WaitLease)
	r.does(1)
	r.wantVeto("")
}

func TestFailedProposalsAreComparedByCode(t *testing.T) {
	r := newLoggingRig(t)
	for _, cause := range []error{io.EOF, core.ErrUnfenced} {
		for i := range 3 {
			r.NoteOutcome(r.failover, fmt.Errorf("after %d ms: %w", i, cause), r.now)
		}
	}
	r.wantLogged("code=not-committed", "code=refused")
	r.wantVeto(core.WaitRefused)
	r.NoteOutcome(r.failover, nil, r.now)
	r.wantVeto("")

	r.NoteOutcome(core.Command{Kind: core.ManagerAdded, Node: &core.Node{Name: "h4"}}, io.EOF, r.now)
	r.wantLogged("code=not-committed host=h4")
}

func TestIsolationIsLoggedOnce(t *testing.T) {
	r := newLoggingRig(t)
	r.isolated = true
	r.does(time.Second)
	r.does(time.Second)
	r.wantLogged(`msg="leader makes no decisions" code=leader-isolated host=h1`)
}
