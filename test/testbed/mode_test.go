package testbed

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestModeChanges goes from buffer to checkpoint and back while a client asks on: its
// latency shows whether output is held, and nothing is lost. The epochs are long, so that a
// busy machine is not taken for a buffer. At the end they become short, with other options.
func TestModeChanges(t *testing.T) {
	const epoch = 300 * time.Millisecond
	b, c := protectedGuest(t, "--epoch", epoch.String())
	var held time.Duration // an answer, by the last mode
	for _, mode := range []string{"buffer", "checkpoint", "buffer"} {
		tell(t, b, "h3", "mode", "g1", mode)
		latency := medianLatency(t, b, c)
		t.Logf("%s: median latency %v", mode, latency)
		if held = latency; (held > epoch/2) != (mode == "buffer") {
			t.Errorf("in mode %s an answer takes %v", mode, latency)
		}
	}
	tell(t, b, "h3", "protect", "g1", "--epoch", "30ms", "--anti-affinity", "web", "--on-loss", "restart")
	if latency := medianLatency(t, b, c); latency >= held {
		t.Errorf("with epochs of 30ms an answer takes %v, and took %v with epochs of %v", latency, held, epoch)
	}
	for _, e := range b.since(t) {
		// This happens on a busy machine.
		slow := strings.Contains(e.Cause, "heartbeat") || strings.Contains(e.Cause, "late, and the managers")
		if e.Kind == core.GoSolo && !slow {
			t.Errorf("a change is to cost no first copy: %+v", e)
		}
	}
	verdict(t, c)
}

// medianLatency is that of a few answers in a time in which the guest was protected all along.
func medianLatency(t *testing.T, b *Bed, c *Client) time.Duration {
	t.Helper()
	for range 10 {
		before, from := protectedNow(t, b).Generation, time.Now()
		waitAnswers(t, c, 12)
		latency := Median(c.Samples(), from, time.Now())
		if protectedNow(t, b).Generation == before {
			return time.Duration(latency * float64(time.Millisecond))
		}
		t.Log("g1 was without a replica meanwhile, and its output open")
	}
	t.Fatal("g1 does not stay protected")
	return 0
}
