package testbed

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestGuestIsEnded checks that a guest which its operator destroys is not started elsewhere, and leaves nothing behind.
// Its protection ends when it is undefined.
func TestGuestIsEnded(t *testing.T) {
	var b *Bed
	var at string
	ended(t, func(bed *Bed, host string) {
		b, at = bed, host
		onHost(t, b, at, "virsh -q destroy g1")
	})
	onHost(t, b, at, "virsh -q undefine g1")
	awaitAlarm(t, b, "hamgr.protection.ended")
	await(t, b, "no protection", func(s apiv1.Status, g *apiv1.ProtectionStatus) bool { return g == nil && s.Leader != "" })
}

func isOff(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && g.Phase == core.Off }

func ended(t *testing.T, end func(b *Bed, host string)) {
	b := running(t)
	tell(t, b, "h1", "protect", "g1")
	began := time.Now()
	end(b, protectedNow(t, b).Primary)
	await(t, b, "g1 is off", isOff)
	last := core.Event{}
	for _, e := range b.since(t) {
		if e.Time.After(began) && (e.Kind == core.FailOver || e.Kind == core.MarkLost) {
			t.Errorf("got the event %+v, want no failover and no lost guest", e)
		}
		if e.Kind == core.ShutDown {
			last = e
		}
	}
	if !strings.Contains(last.Cause, "shut down") {
		t.Errorf("got the cause %q, want a shutdown", last.Cause)
	}
	until(t, b, func() error {
		if on := b.copies(t); len(on) > 0 {
			return fmt.Errorf("a copy of the guest is left on %v", on)
		}
		return nil
	})
}
