package localguests

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestHungQEMUsOccupyFewOfLibvirtsWorkers(t *testing.T) {
	inWorld(t, func(w *world) {
		const guests = 10
		asked := func() (total int) {
			for i := range guests {
				total += w.count(fmt.Sprint("IsPaused web", i))
			}
			return total
		}
		for i := range guests {
			w.hang(fmt.Sprint("IsPaused web", i))
			situations["suspended"].arrange(w, fmt.Sprint("web", i))
		}
		w.pass(time.Minute)
		if got := asked(); got != qemuSlots {
			w.t.Errorf("got %d hung calls, want %d", got, qemuSlots)
		}

		w.heal()
		w.pass(0)
		if got := asked(); got != guests {
			w.t.Errorf("got %d calls after the hang, want one for each of %d guests", got, guests)
		}
	})
}

func TestFailureIsLoggedOnceAMinute(t *testing.T) {
	inWorld(t, func(w *world) {
		w.fail("IsPaused web1", errInjected)
		situations["suspended"].arrange(w, "web1")
		w.pass(90 * time.Second)
		if got := strings.Count(w.logged(), "domain=web1"); got != 2 {
			w.t.Errorf("got %d warnings in 90 s, want 2: %s", got, w.logged())
		}
	})
}
