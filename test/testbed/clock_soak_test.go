//go:build soak

package testbed

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/lab"
)

// TestClockOfDebianGuest checks that an ordinary guest keeps time while it is protected and after a failover, and that
// its clock never goes back. The guest is busy, so that its pauses add up to more than the tolerance.
func TestClockOfDebianGuest(t *testing.T) {
	ctx := t.Context()
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	must(t, b.ProtectDebian(ctx, func(what string) { t.Log(what) }))
	guest, err := b.talk(ctx, append(ssh, "while read x; do date +%s%N; done")...)
	must(t, err)
	last := int64(0)
	ahead := func() time.Duration {
		t.Helper()
		text, err := guest.ask("?")
		var shows int64
		if _, scan := fmt.Sscan(text, &shows); err != nil || scan != nil {
			t.Fatal(text, errors.Join(err, scan))
		}
		if shows < last {
			t.Errorf("got a clock that went back by %v, want it to advance", time.Duration(last-shows))
		}
		last = shows
		return time.Until(time.Unix(0, shows))
	}
	records, err := b.addRows(ctx)
	must(t, err)
	first := ahead()
	// watch tolerates a lag of a second, a failover and slow responses. It does not query the host named by off.
	watch := func(during time.Duration, off string) {
		t.Helper()
		for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(5 * time.Second) {
			if d := first - ahead(); d.Abs() > 4*time.Second {
				t.Errorf("got a clock drift of %v, want at most 4s", d)
			}
		}
		s, err := b.debianProtected(ctx, off)
		must(t, err)
		t.Logf("it has stood still for %.1f %% of its time, and has lost %v", s.Stats.Stood, first-ahead())
		if !s.Stats.ClockKept {
			t.Errorf("got the clock problem %q, want the clock to be kept", s.Stats.ClockProblem)
		}
	}
	watch(time.Minute, "")
	s, err := b.debianProtected(ctx, "")
	must(t, err)
	powerOff(t, b, s.Primary)
	if _, err := b.debianProtected(ctx, s.Primary); err != nil {
		t.Fatal(err)
	}
	watch(time.Minute, s.Primary)
	if _, err := records.end(); err != nil {
		t.Error(err)
	}
	if err := guest.close(); err != nil {
		t.Error(err)
	}
}
