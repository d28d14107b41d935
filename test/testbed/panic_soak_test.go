//go:build soak

package testbed

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestGuestPanics: a replica of a moment before would panic as well, so nothing is failed
// over. With --on-loss restart the guest is started anew; without, it is left to a person.
func TestGuestPanics(t *testing.T) {
	for policy, phase := range map[string]core.Phase{"stop": core.Lost, "restart": core.Protected} {
		t.Run(policy, func(t *testing.T) {
			b := own(t, Options{Hosts: 3}, 3)
			ctx := t.Context()
			g := G1(128)
			g.Pvpanic = true
			must(t, b.Start(ctx, "h1", g))
			tell(t, b, "h1", "protect", "g1", "--on-loss", policy)
			before := protectedAfter(t, b, 0)
			soon, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			if _, err := b.Memory(soon, "/panic"); err == nil {
				t.Fatal("got a response, want the guest to panic")
			}
			s := await(t, b, "g1 "+string(phase), func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
				return g != nil && g.Generation > before.Generation && g.Phase == phase
			})
			if p := s.Protections[0]; p.Primary != "h1" {
				t.Errorf("it was moved: %+v", p)
			}
			events, err := b.Events(ctx, "h3")
			must(t, err)
			lost := ""
			for _, e := range events {
				if e.Kind == core.FailOver {
					t.Errorf("failed over: %+v", e)
				}
				if e.Kind == core.MarkLost {
					lost = e.Cause
				}
			}
			if !strings.Contains(lost, "panicked") {
				t.Errorf("the cause of the loss: %q", lost)
			}
			if phase == core.Protected {
				must(t, b.WaitPing(ctx, guestAddr))
			}
		})
	}
}
