package colo

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
)

// QEMU requests the next checkpoint when a periodic timer fires. The request is needed right after each checkpoint, so
// the period is short. The timer keeps firing for the rest of the epoch, though, which is most of the CPU time that an
// idle guest costs. For such a guest the period is long, and QEMU is prompted instead: setting the period also fires
// the timer.

const (
	// quietDelay is the period for a quiet guest. It also bounds the wait for a request if QEMU cannot be prompted.
	quietDelay = 100 * time.Millisecond
	// promptAgain is the time after which a prompt is repeated. QEMU ignores one that arrives during a checkpoint.
	promptAgain = 5 * time.Millisecond
	// promptTimeout bounds one prompt.
	promptTimeout = 2 * time.Second
)

// requestTimer sets the period of QEMU's checkpoint timer.
type requestTimer struct {
	client *qmp.Client
	normal time.Duration // Options.CheckpointDelay
	quiet  bool          // the long period is wanted

	mu     sync.Mutex // held during a prompt
	slowed bool       // the long period may be in effect
	closed bool       // the session is ending, and QEMU is about to free the timer
}

// SetQuiet selects the period of QEMU's checkpoint timer from the next WaitRequest on. A quiet session uses less CPU
// time between checkpoints, but needs a monitor command for each of them.
func (s *Session) SetQuiet(quiet bool) { s.timer.quiet = quiet }

// prompt applies the wanted period in the background, and repeats that until stop is called. It does nothing while the
// normal period is both wanted and in effect, or while QEMU has not answered the previous prompt.
func (t *requestTimer) prompt(ctx context.Context) (stop func()) {
	if !t.mu.TryLock() {
		return func() {}
	}
	quiet := t.quiet
	if t.closed || (!quiet && !t.slowed) {
		t.mu.Unlock()
		return func() {}
	}
	ctx, stop = context.WithCancel(ctx)
	go func() {
		defer t.mu.Unlock()
		_ = wait.Until(ctx, promptAgain, func() bool { return !t.set(ctx, quiet) || !quiet }) // ctx ends the requests.
	}()
	return stop
}

// set reports whether QEMU has applied the period. The command is not cancelled with ctx, so that it cannot overtake
// the commands that end the session.
func (t *requestTimer) set(ctx context.Context, quiet bool) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), promptTimeout)
	defer cancel()
	delay := t.normal
	if quiet {
		delay = quietDelay
	}
	err := setDelay(ctx, t.client, delay)
	t.slowed = quiet || err != nil
	return err == nil
}

// close waits for a prompt in progress, and prevents further ones.
func (t *requestTimer) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}
