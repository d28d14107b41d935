package bufferqdisc

import (
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/bufferqdisc/plug"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// Clear opens taps that an earlier process left with a buffer or a gate, and removes both. What a
// plug holds goes first, in order; what a relay held was lost with its process. A tap that is gone
// is no error. Filters of others stay, and the input handler's. Only when the cluster allows it.
func Clear(taps []string) error { return clearTaps(rtnl.Open, taps, hook.Gate, hook.Buffer) }

// ClearBuffer is Clear, but a gate stays in force.
func ClearBuffer(taps []string) error { return clearTaps(rtnl.Open, taps, hook.Buffer) }

func clearTaps(dial rtnl.Opener, taps []string, kinds ...hook.Kind) error {
	return hook.EachTap(dial, taps, func(h *rtnl.Handle, name string, t *hook.Tap) (err error) {
		if t != nil {
			if err = plug.LetGo(h, name); err != nil {
				err = fmt.Errorf("packets buffered for %s may be lost: %w", name, err)
			}
			err = errors.Join(err, t.Detach(kinds...))
		}
		return errors.Join(err, plug.Remove(h, name))
	})
}

// Drop drops what an earlier process holds for these taps, which let nothing pass until Clear. It is
// for a guest that another host has taken over.
func Drop(taps []string) error { return drop(rtnl.Open, taps) }

func drop(dial rtnl.Opener, taps []string) error {
	return hook.EachTap(dial, taps, func(h *rtnl.Handle, name string, _ *hook.Tap) error { return plug.Remove(h, name) })
}

// Sweep removes what earlier processes left for taps that are gone, as their guests have ended.
func Sweep() error { return sweep(rtnl.Open) }

func sweep(dial rtnl.Opener) error {
	h, err := dial()
	if err != nil {
		return err
	}
	defer h.Close()
	return plug.RemoveOrphans(h)
}

// Left says whether a buffer or a gate of ours is on any of these taps. Then this host has protected
// the guest, and the taps are the same as then.
func Left(taps []string) (bool, error) {
	left := false
	err := hook.EachTap(rtnl.Open, taps, func(_ *rtnl.Handle, _ string, t *hook.Tap) (err error) {
		if t != nil {
			var ours bool
			ours, err = t.Has(hook.Gate, hook.Buffer, hook.Input) // the programs of package steer do not say that
			left = left || ours
		}
		return err
	})
	return left, err
}
