package protocol

import (
	"errors"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

type guestIn struct {
	*oneHost
	state Guest
}

func (g guestIn) State(bool) Guest { return g.state }

func TestReplicaIsKeptAfterADiskFailure(t *testing.T) {
	for name, c := range map[string]struct {
		phase core.Phase
		mode  core.Mode
		guest Guest
		want  core.Kind
	}{
		"it runs":          {core.Protected, core.Buffer, Running, core.FailOver},
		"it has panicked":  {core.Protected, core.Buffer, Panicked, core.FailOver},
		"it has crashed":   {core.Protected, core.ModeRestart, Crashed, core.FailOver},
		"it was destroyed": {core.Protected, core.Buffer, Ended, core.ShutDown},
		"no replica":       {core.Syncing, core.Buffer, Crashed, core.MarkLost},
	} {
		t.Run(name, func(t *testing.T) {
			p := Primary{Machine: guestIn{state: c.guest}}
			o := core.Protection{Order: core.Order{Mode: c.mode}, Owner: core.Owner{Phase: c.phase}}
			if got, _ := p.afterSession(ErrDiskFailed)(o); got.Kind != c.want {
				t.Errorf("got %s, want %s", got.Kind, c.want)
			}
		})
	}
}

func TestQEMUIsBlamedOnlyIfItWasSeenToDie(t *testing.T) {
	for adopt, want := range map[bool]string{false: "died", true: "lost power"} {
		p := Primary{Adopt: adopt, Machine: guestIn{state: Crashed}}
		if got, _ := p.afterSession(errRestarted)(core.Protection{}); !strings.Contains(got.Cause, want) {
			t.Errorf("got the cause %q, want one with %q", got.Cause, want)
		}
	}
}

func TestOnlyAnIOErrorIsATrigger(t *testing.T) {
	for cause, want := range map[error]core.TriggerKind{errors.Join(ErrDiskFailed, ErrIO): core.TriggerIOError, ErrDiskFailed: ""} {
		p, o := Primary{Machine: guestIn{state: Running}}, core.Protection{Owner: core.Owner{Phase: core.Protected}}
		if got, _ := p.afterSession(cause)(o); got.Trigger.Kind != want {
			t.Errorf("%v: got %+v, want %q", cause, got.Trigger, want)
		}
	}
}
