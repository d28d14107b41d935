package testbed

import (
	"testing"
	"time"
)

// TestDrain drains the guest's primary and then moves the guest again. A client loses nothing meanwhile.
func TestDrain(t *testing.T) {
	b, c := protectedGuest(t)
	before, from := protectedNow(t, b), time.Now()
	host := before.Primary
	tell(t, b, "h3", "drain", host)
	p := protectedAfter(t, b, before.Generation)
	waitAnswers(t, c, 20)
	t.Logf("%s drained: %s -> %s, longest gap %.0f ms", host, p.Primary, p.Backup, ms(LongestGap(c.Samples(), from, time.Now())))
	if p.Primary == host || p.Backup == host {
		t.Errorf("after the drain of %s: %+v", host, p.Protection)
	}
	tell(t, b, "h3", "undrain", host)
	order(t, b, "h3", "failover", "g1")
	protectedAfter(t, b, p.Generation)
	waitAnswers(t, c, 20)
	verdict(t, c)
}
