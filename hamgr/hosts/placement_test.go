package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestOlderHostTakesNoEncryptedDisk(t *testing.T) {
	at := At(func(core.Node) Host {
		return Host{
			Needs: func(context.Context, string, bool) (apiv1.GuestNeeds, error) {
				return apiv1.GuestNeeds{Sent: json.RawMessage("{}")}, nil
			},
			CanTake: func(context.Context, apiv1.GuestNeeds) error { return errors.New("it was asked") },
		}
	})
	for _, c := range []struct {
		encrypted   []string
		runID, want string
	}{
		{[]string{"vda"}, "x/13", "too old"}, {[]string{"vda"}, core.NewRunID("x"), "asked"}, {nil, "x/13", "asked"},
	} {
		p := core.Protection{Order: core.Order{Domain: "g1", Encrypted: c.encrypted}}
		if g, err := Wanted(t.Context(), at(core.Node{}), core.State{}, p); err != nil || (g.Sent == nil) != (c.encrypted != nil) {
			t.Errorf("got %+v (%v) for %+v, want the original JSON only without encrypted disks", g, err, c)
		}
		needs, err := at.Needs(t.Context(), core.State{}, p)
		check.Must(t, err)
		if err := at.CanTake(t.Context(), core.Node{RunID: c.runID}, needs); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %+v", err, c)
		}
	}
}

func TestGuestThatIsOffNeedsOnlyABoot(t *testing.T) {
	primary := Host{Needs: func(context.Context, string, bool) (apiv1.GuestNeeds, error) {
		return apiv1.GuestNeeds{Needs: apiv1.Needs{QEMUVersion: "10.0.0"}, Sent: json.RawMessage("{}")}, nil
	}}
	for _, c := range []struct {
		mode  core.Mode
		phase core.Phase
		boots bool
	}{{core.Checkpoint, core.Off, true}, {core.Checkpoint, core.Solo, false}, {core.ModeRestart, core.Solo, true}} {
		var p core.Protection
		p.Mode, p.Phase = c.mode, c.phase
		g, err := Wanted(t.Context(), primary, core.State{}, p)
		if err != nil || g.Boot != c.boots || (g.QEMUVersion == "") != c.boots || (g.Sent == nil) != c.boots {
			t.Errorf("got %+v (%v), want %+v", g, err, c)
		}
	}
}
