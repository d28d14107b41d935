package serve

import (
	"net/http"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// A cluster grows from two hosts and a witness to four hosts.
func TestSafetyDefinitionsOutliveTheWitness(t *testing.T) {
	s, h1, _, w1 := withWitness(t)
	p := core.Protection{Order: core.Order{Domain: "web1", UUID: "u", OnLoss: core.OnLossRestart}}
	p.Primary = "h1"
	protect := core.Command{Kind: core.Protect, Domain: "web1", Protection: &p, Definition: secretXML}
	h1.do(http.MethodPost, "/v1/propose", protect)
	s.join(h1, "h3").start()
	h1.do(http.MethodPost, "/v1/managers/h3", nil)
	w1.stop()
	h1.do(http.MethodDelete, "/v1/managers/w1", nil)
	h1.do(http.MethodDelete, "/v1/nodes/w1", nil)
	h1.awaitManagers("h1 h2 h3")

	h4 := s.join(h1, "h4").start()
	check.Must(t, h4.reconcileKeys(t.Context(), h4.State()))
	if _, err := h4.identity().Unseal("web1", h4.State().Definitions["web1"]); err != nil { // as in machine.start
		t.Errorf("got %v, want h4 to be able to restart the guest", err)
	}
}
