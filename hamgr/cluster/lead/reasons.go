package lead

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file remembers why the leader does not act. It logs each reason when it changes, although the leader decides and
// retries many times a second, and passes vetoes on to core.Explain and core.Waits. No decision depends on it.

const (
	// reasonLasts is how long a reason is remembered after it last applied. It exceeds the time between two retries.
	reasonLasts = 5 * time.Second
	// relogAfter limits how often each of several alternating reasons is logged.
	relogAfter = time.Minute
)

// subject is what a reason is about. The zero value is the leader itself.
type subject struct {
	guest      string
	generation uint64
	command    core.Kind // that was not carried out; empty if none was decided
}

// reason is the latest reason of one subject.
type reason struct {
	wait     core.Wait
	applied  time.Time
	logged   core.Wait               // the facts of the last line in the log
	loggedAt map[core.Wait]time.Time // by facts
}

type reasons struct {
	mu sync.Mutex
	of map[subject]*reason
}

// note records that w applies now, and reports whether to log it.
func (r *reasons) note(s subject, w core.Wait, now time.Time) (log bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	latest := r.of[s]
	if latest == nil {
		latest = &reason{loggedAt: map[core.Wait]time.Time{}}
		r.of[s] = latest
	}
	latest.wait, latest.applied = w, now

	facts := w.Facts()
	if facts == latest.logged || now.Sub(latest.loggedAt[facts]) < relogAfter {
		return false
	}
	latest.logged, latest.loggedAt[facts] = facts, now
	return true
}

func (r *reasons) forget(s subject) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.of, s)
}

func (r *reasons) expire(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.of, func(_ subject, latest *reason) bool { return now.Sub(latest.applied) >= reasonLasts })
}

// veto implements core.View.Veto.
func (r *reasons) veto(p core.Protection, kind core.Kind) core.Wait {
	r.mu.Lock()
	defer r.mu.Unlock()
	if latest := r.of[subject{p.Domain, p.Generation, kind}]; latest != nil {
		return latest.wait
	}
	return core.Wait{}
}

// NoteDelays logs the changes in the delays that core.DecideRound has returned for a state.
func (m *Manager) NoteDelays(state *core.State, delays map[string]core.Delay, now time.Time) {
	for guest, delay := range delays {
		s := subject{guest: guest, generation: state.Protections[guest].Generation}
		if m.reasons.note(s, delay.Facts(), now) {
			m.logReason("guest is waiting", s, delay.Wait())
		}
	}
}

// NoteOutcome records the result of proposing a command, and logs a failure unless the last one had the same code.
func (m *Manager) NoteOutcome(c core.Command, err error, now time.Time) {
	if err == nil {
		m.reasons.forget(subject{c.Domain, c.Generation, c.Kind})
		return
	}
	if errors.Is(err, ErrBackupAbsent) { // CheckFailover has noted it, with its facts.
		return
	}

	w := core.Wait{Code: core.WaitNotCommitted, Why: "the command was not committed: " + err.Error()}
	if core.Refused(err) {
		w = core.Wait{Code: core.WaitRefused, Why: "the command was refused: " + err.Error()}
	}
	if c.Node != nil {
		w.Host = c.Node.Name
	}
	m.noteVeto(c, w, now)
}

func (m *Manager) noteVeto(c core.Command, w core.Wait, now time.Time) {
	if s := (subject{c.Domain, c.Generation, c.Kind}); m.reasons.note(s, w, now) {
		m.logReason("decision not carried out", s, w)
	}
}

func (m *Manager) noteIsolation(now time.Time) {
	if w := core.IsolatedWait(m.Node); m.reasons.note(subject{}, w, now) {
		m.logReason("leader makes no decisions", subject{}, w)
	}
}

func (m *Manager) logReason(message string, s subject, w core.Wait) {
	if m.Logger == nil {
		return
	}
	var attrs []any
	if s.guest != "" {
		attrs = append(attrs, "domain", s.guest, "generation", s.generation)
	}
	for _, attr := range []struct{ key, value string }{
		{"command", string(s.command)}, {"code", string(w.Code)},
		{"host", w.Host}, {"part", w.Part}, {"for", w.For}, {"reason", w.Why},
	} {
		if attr.value != "" {
			attrs = append(attrs, attr.key, attr.value)
		}
	}

	level := slog.LevelWarn
	if w.Brief() {
		level = slog.LevelInfo
	}
	m.Logger.Log(context.Background(), level, message, attrs...)
}
