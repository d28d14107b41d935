//go:build soak

package testbed

import (
	"strings"
	"testing"
	"time"
)

// suspendScript prints a line for each of 200 suspends. libvirt reports the reason "user" only if it has obeyed.
const suspendScript = `for i in $(seq 200); do
	virsh -q suspend g1; sleep 0.05; virsh -q domstate --reason g1; virsh -q resume g1; sleep 0.$((10 + i % 20))
done`

// TestVirshDoesNotMeetACheckpoint needs an idle machine, on which a checkpoint is shorter than the start of virsh.
func TestVirshDoesNotMeetACheckpoint(t *testing.T) {
	for _, kind := range []string{"untuned", "tuned"} {
		t.Run(kind, func(t *testing.T) {
			b := own(t, Options{Hosts: 2}, 2)
			if kind == "tuned" {
				startTuned(t, b, "true")
			} else {
				must(t, b.StartGuest(t.Context(), "h1", 160))
			}
			c := protect(t, b)
			before := protectedNow(t, b)

			states := saidOn(t, b, "h1", suspendScript)
			if obeyed := strings.Count(states, "paused (user)"); obeyed != 200 {
				t.Errorf("libvirt obeyed %d of 200 suspends", obeyed)
			}

			states = saidOn(t, b, "h1", "for i in $(seq 30); do virsh -q domstate g1; sleep 1; done")
			if running := strings.Count(states, "running"); running != 30 {
				t.Errorf("libvirt reported the guest as running in %d of 30 answers", running)
			}

			// hamgr does not watch a copy of virsh, which therefore shows what the load alone costs.
			onHost(t, b, "h1", `cp "$(command -v virsh)" /var/tmp/unwatched`)
			latency := func(command string) float64 {
				began := time.Now()
				onHost(t, b, "h1", "timeout 10 sh -c 'while "+command+" >/dev/null; do :; done'; test $? = 124")
				return Median(c.Samples(), began, time.Now())
			}
			plain := latency("/var/tmp/unwatched list")
			for _, command := range []string{"virsh list", "virsh dominfo g1"} {
				got := latency(command)
				t.Logf("a loop of %s: a median latency of %.1f ms, and of %.1f ms under the same load", command, got, plain)
				if got > 1.5*plain {
					t.Errorf("a loop of %s slows the guest", command)
				}
			}

			if now := protectedNow(t, b); now.Generation != before.Generation {
				t.Errorf("the guest has lost its replica meanwhile: %+v", now)
			}
			verdict(t, c)
		})
	}
}
