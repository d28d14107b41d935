package guestwatch

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// libvirt refuses a thaw that meets a checkpoint, so another program can leave a guest frozen. hamgr cannot see that
// refusal, and the result looks like a backup that is still running. A thaw would silently spoil such a backup, so a long
// freeze is only reported.

const (
	// frozenInterval is how often the guest agent is asked.
	frozenInterval = 10 * time.Second
	// maxFrozenInterval bounds the backoff for an agent that does not respond.
	maxFrozenInterval = 2 * time.Minute
	// frozenAnswers is the number of consecutive answers after which a freeze is reported.
	frozenAnswers = 4
)

// FreezeWatch notices when another program keeps a guest's file systems frozen.
type FreezeWatch struct {
	protection func() (p core.Protection, runs bool)
	frozen     func(context.Context) (bool, error)
	problem    string
	answers    atomic.Int64 // consecutive answers that the guest is frozen
}

// NewFreezeWatch returns the FreezeWatch of a guest.
func NewFreezeWatch(n *node.Node, guest string) *FreezeWatch {
	return &FreezeWatch{
		protection: func() (core.Protection, bool) { return runsHere(n, guest) },
		frozen:     func(ctx context.Context) (bool, error) { return n.Libvirt.PollFrozen(ctx, guest) },
		problem: "another program has left its file systems frozen; unless a backup is still running, " +
			"run virsh domfsthaw " + shell.Arg(guest) + " on " + n.Name,
	}
}

// Run watches the guest until ctx ends.
func (w *FreezeWatch) Run(ctx context.Context) {
	for pause := frozenInterval; wait.Sleep(ctx, pause) == nil; {
		if w.check(ctx) == nil {
			pause = frozenInterval
		} else {
			pause = min(2*pause, maxFrozenInterval)
		}
	}
}

// check asks the agent. After an error, a reported freeze stands, unless the agent is gone.
func (w *FreezeWatch) check(ctx context.Context) error {
	// Restart mode has no checkpoints, and the Freezer looks after hamgr's own freezes.
	if p, runs := w.protection(); !runs || p.Mode == core.ModeRestart || p.Frozen {
		w.answers.Store(0)
		return nil
	}
	frozen, err := w.frozen(ctx)
	switch {
	case frozen:
		w.answers.Add(1)
	case err == nil, errors.Is(err, virt.ErrNoAgent):
		w.answers.Store(0)
	}
	return err
}

// Problem describes a freeze that has lasted too long, or returns "". It is safe for concurrent use.
func (w *FreezeWatch) Problem() string {
	if w.answers.Load() < frozenAnswers {
		return ""
	}
	return w.problem
}
