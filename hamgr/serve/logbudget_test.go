package serve

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyNoisyGuestsLoseLogLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := slog.New(withLogBudget(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
		want := func(lines int, text string) {
			t.Helper()
			if got := strings.Count(out.String(), text); got != lines {
				t.Errorf("got %d lines with %q, want %d", got, text, lines)
			}
		}

		noisy := log.With("domain", "g0").With("side", "primary")
		for range 1000 {
			noisy.Warn("loop")
			noisy.Debug("detail")
			log.Info("unrelated")
			logEvent(log, core.Event{Kind: core.Synced, Domain: "g0"})
		}
		want(modestLogBurst+guestLogBurst, "msg=loop domain=g0 side=primary\n")
		for _, text := range []string{"msg=detail", "msg=unrelated", "msg=event"} {
			want(1000, text)
		}

		for i := range 10 * 1000 {
			log.Info("loop", "side", "backup", "guest", fmt.Sprint("g", 1+i%10))
		}
		want(11*modestLogBurst+hostLogBurst, "msg=loop")
		for range modestLogBurst {
			log.Info("modest", "domain", "web1")
		}
		want(modestLogBurst, "msg=modest")

		time.Sleep(2 * guestLogInterval) // The clock is simulated.
		noisy.Warn("again")
		noisy.Warn("again")
		want(2, "msg=again")
		want(1, "lines_over_budget")
		want(1, fmt.Sprintf("lines_over_budget=%d\n", 1000-modestLogBurst-guestLogBurst))
	})
}

func TestDaemonsLogForgetsOldGuests(t *testing.T) {
	b := Log(config.Config{}).Handler().(budgetHandler).budget
	for i := range maxLogAccounts + 2 {
		b.admit(fmt.Sprint(i), time.Time{})
	}
	if got := len(b.guests); got != 2 {
		t.Errorf("got %d accounts, want the newest 2", got)
	}
}

// A handler must not change a record that its caller may pass to others.
func TestCountOfOmittedLinesStaysOutOfTheCallersRecord(t *testing.T) {
	h := withLogBudget(slog.DiscardHandler)
	r := slog.NewRecord(time.Unix(1000, 0), slog.LevelInfo, "loop", 0)
	for range 8 { // A record shares the memory of all attributes after the fifth with its copies.
		r.Add("domain", "g0")
	}
	for range modestLogBurst + guestLogBurst + 1 {
		check.Must(t, h.Handle(t.Context(), r))
	}
	r.Time = r.Time.Add(time.Hour)
	check.Must(t, h.Handle(t.Context(), r))

	if r.AddAttrs(slog.Int("more", 1)); r.NumAttrs() != 9 { // slog adds a complaint if it finds a foreign attribute.
		t.Errorf("got %d attributes, want 9", r.NumAttrs())
	}
}
