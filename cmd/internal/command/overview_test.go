package command

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestGuestAtRiskIsMarked(t *testing.T) {
	s := threeHosts(core.Protected, "h1", "h2")
	s.Limits = []core.Limit{{Nodes: []string{"h1"}, Guests: []string{"web1"}, Why: "no quorum"}}
	var out strings.Builder
	showOverview(&out, statusResult{Status: s}, false)
	if want := "web1   h1       h2      protected (at risk)  buffer"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
