package guestwatch

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// freezeWatchOf returns the watch of g1, which is protected on h1 unless change says otherwise.
func freezeWatchOf(change func(*core.Protection)) *FreezeWatch {
	p := core.Protection{Owner: core.Owner{Primary: "h1", Phase: core.Protected}}
	change(&p)
	return NewFreezeWatch(newNode(core.State{Protections: map[string]core.Protection{"g1": p}}), "g1")
}

func TestOnlyALongFreezeIsReported(t *testing.T) {
	// The agent's answers are frozen, thawed, no agent, and an error of libvirt.
	for answers, want := range map[string]bool{
		"fff": false, "ffff": true, "fffff": true, "fffft": false, "ffftfff": false, "ffffn": false, "ffffe": true, "eeee": false,
	} {
		w := freezeWatchOf(func(*core.Protection) {})
		for _, answer := range answers {
			w.frozen = func(context.Context) (bool, error) {
				return answer == 'f', map[rune]error{'n': virt.ErrNoAgent, 'e': errors.New("libvirt is busy")}[answer]
			}
			_ = w.check(t.Context())
		}
		if got := w.Problem(); strings.HasSuffix(got, "virsh domfsthaw g1 on h1") != want {
			t.Errorf("%s: got %q, want a problem: %t", answers, got, want)
		}
	}
}

func TestFreezeIsNotWatchedWhereNoThawCanFail(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"restart mode":     func(p *core.Protection) { p.Mode = core.ModeRestart },
		"hamgr's own":      func(p *core.Protection) { p.Frozen = true },
		"the guest is off": func(p *core.Protection) { p.Phase = core.Off },
	} {
		w := freezeWatchOf(change)
		w.frozen = func(context.Context) (bool, error) { return true, nil }
		w.answers.Store(frozenAnswers)
		if err := w.check(t.Context()); err != nil || w.Problem() != "" {
			t.Errorf("%s: got %q (%v), want no problem", name, w.Problem(), err)
		}
	}
}

func TestFreezeWatchSparesAnAgentThatDoesNotRespond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked []int
		w, began := freezeWatchOf(func(*core.Protection) {}), time.Now()
		w.frozen = func(context.Context) (bool, error) {
			if asked = append(asked, int(time.Since(began).Seconds())); len(asked) < 6 {
				return false, virt.ErrNoAgent
			}
			return false, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), 405*time.Second)
		defer cancel()
		w.Run(ctx)
		if want := []int{10, 30, 70, 150, 270, 390, 400}; !slices.Equal(asked, want) {
			t.Errorf("asked after %v seconds, want %v", asked, want)
		}
	})
}
