package serve

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestWithLogFault(t *testing.T) {
	const unwritable = "the Raft log cannot be written"
	const hung = "a write to the Raft log does not complete"
	for name, c := range map[string]struct {
		probed core.Health
		fault  error
		want   core.Health
		cause  string
	}{
		"only the probe": {core.HealthFull, nil, core.HealthFull, "probe"},
		"a failed probe": {core.HealthFailed, syscall.ENOSPC, core.HealthFailed, "probe"},
		"no space":       {core.HealthOK, syscall.ENOSPC, core.HealthFull, unwritable + " (no space left on device)"},
		"a quota":        {core.HealthOK, syscall.EDQUOT, core.HealthFull, unwritable + " (disk quota exceeded)"},
		"no descriptors": {core.HealthOK, syscall.EMFILE, core.HealthStalled, unwritable + " (too many open files)"},
		"a stall":        {core.HealthOK, os.ErrDeadlineExceeded, core.HealthFailed, hung},
		"an I/O error":   {core.HealthFull, syscall.EIO, core.HealthFailed, unwritable + " (input/output error)"},
		"another error":  {core.HealthOK, errors.New("entry 7"), core.HealthStalled, unwritable},
		"a consequence":  {core.HealthFull, errors.New("sealed"), core.HealthFull, "probe"},
	} {
		t.Run(name, func(t *testing.T) {
			got := withLogFault(core.Part{Health: c.probed, Cause: "probe"}, c.fault)
			if got.Health != c.want || got.Cause != c.cause {
				t.Errorf("got %s (%s), want %s (%s)", got.Health, got.Cause, c.want, c.cause)
			}
			if got.Hung != (c.cause == hung) {
				t.Errorf("got hung: %t, want it only for a stall", got.Hung)
			}
		})
	}
}

func TestLogFaultKeepsALackOfInodes(t *testing.T) {
	full := core.Part{Health: core.HealthFull, Cause: "reworded", Evidence: core.Evidence{Code: core.NoInodes}}
	for _, fault := range []error{syscall.EIO, os.ErrDeadlineExceeded} {
		if got := withLogFault(full, fault); got.Evidence.Code != "" {
			t.Errorf("got %+v after %v, want no evidence of the lesser fault", got, fault)
		}
	}
	got := withLogFault(full, syscall.ENOSPC)
	if got.Health != core.HealthFull || got.Cause != full.Cause {
		t.Errorf("got %s (%s), want the result of the probe", got.Health, got.Cause)
	}
}

func TestOnlyALastingFailureIsReported(t *testing.T) {
	var streak failureStreak
	look := func(seen, want core.Health) {
		t.Helper()
		if got := streak.confirm(seen); got != want {
			t.Errorf("after %d failures: got %s, want %s", streak, got, want)
		}
	}

	for range 2 {
		for range looksUntilFailed - 1 {
			look(core.HealthFailed, core.HealthStalled)
		}
		look(core.HealthFailed, core.HealthFailed)
		look(core.HealthOK, core.HealthOK)
	}
}

func TestEveryNodeReportsItsStateDisk(t *testing.T) {
	s, h1 := newSite(t)
	h2, w1 := s.join(h1, "h2").start(), s.join(h1, "w1").start()
	for _, m := range []*testNode{h1, h2, w1} {
		earlier := core.Part{Kind: core.StatePart, Name: "/earlier", Health: core.HealthOK}.Report(m.cfg.Node)
		check.Until(t, "the report of an earlier data_dir", func() bool {
			return m.Propose(t.Context(), earlier) == nil
		})
		check.Until(t, m.cfg.Node+" has only its present data_dir", func() bool {
			state, _ := w1.stateAfter(t.Context(), h1.cfg.Addr, 0)
			parts := state.Parts[m.cfg.Node]
			return len(parts) == 1 && parts[0].Name == m.cfg.DataDir && parts[0].Health == core.HealthOK
		})
	}
}
