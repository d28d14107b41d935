//go:build soak

package testbed

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
	"github.com/hamgr/hamgr/test/lab"
)

// clockReading is a guest's clock at some moment between two times.
type clockReading struct {
	server.Clock
	from, to time.Time
}

func readGuestClock(t *testing.T, b *Bed) (r clockReading) {
	t.Helper()
	until(t, b, func() error {
		r.from = time.Now()
		reply, err := b.Get(t.Context(), "/clock")
		if r.to = time.Now(); err != nil {
			return err
		}
		return json.Unmarshal([]byte(reply), &r.Clock)
	})
	return r
}

// lossSince returns the bounds of the time that the guest has lost between two readings, in the time of KVM hosts.
func (r clockReading) lossSince(first clockReading) (least, most time.Duration) {
	counted := r.Now.Sub(first.Now)
	return r.from.Sub(first.to)/lab.Slow - counted, r.to.Sub(first.from)/lab.Slow - counted
}

// TestTSCKeepsTimeWithoutAnAgent compares two clock sources of a Linux guest. kvm-clock stops during checkpoints, but
// the CPU's counter does not.
func TestTSCKeepsTimeWithoutAnAgent(t *testing.T) {
	const measured, tolerance = 15 * time.Second, 100 * time.Millisecond
	b := own(t, Options{Hosts: 2, Kind: lab.KVM, Config: slowHosts}, 2)
	for _, c := range []struct {
		options, source string
		keepsTime       bool
	}{{"clocksource=tsc tsc=reliable", "tsc", true}, {"", "kvm-clock", false}} {
		startEdited(t, b, "s|</cmdline>| "+c.options+"&|")
		tell(t, b, "h1", "protect", "g1", "--epoch", "20ms")
		first := readGuestClock(t, b)
		check.Within(t, 2*measured*lab.Slow, time.After(measured*lab.Slow), "the measurement ends")
		last, stats := readGuestClock(t, b), protectedNow(t, b).Stats
		least, most := last.lossSince(first)
		t.Logf("%s lost between %v and %v of %v, and was paused for %.1f%% in %d checkpoints",
			last.Source, least, most, last.to.Sub(first.to)/lab.Slow, stats.Stood, stats.Epochs)
		if kept := least < tolerance && most > -tolerance; kept != c.keepsTime || last.Source != c.source {
			t.Errorf("options %q: got %s, which keeps time: %v; want %s and %v", c.options, last.Source, kept, c.source, c.keepsTime)
		}
		tell(t, b, "h1", "unprotect", "g1")
		b.endGuest(t)
	}
}
