package agent

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// The protection no longer names this host, but its job has yet to end the copy here.
func TestJobLearnsThatItsGuestHasLeft(t *testing.T) {
	a, s, _ := leasedAgent(t)
	p := s.Protections["web1"]
	p.Primary, p.Backup, p.Generation = "h3", "h1", p.Generation+2
	a.reconcile(core.State{Index: s.Index + 1, Protections: map[string]core.Protection{"web1": p}}, false)
	if got := a.jobs()[0].Order(); got == nil || got.Primary != "h3" {
		t.Errorf("got the order %+v, want h3 as the primary", got)
	}
}
