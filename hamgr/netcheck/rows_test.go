package netcheck

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestRows checks that a host that is down is a fault unless that is intended, and that a single host has no paths to
// check.
func TestRows(t *testing.T) {
	s := fine(func(_ string, p *apiv1.Path) {
		if p.To == "h3" {
			p.TCP, p.Most = "connection timed out", 0
		}
	})
	delete(s.reports, "h3")
	if rows := s.rows(); len(rows) != 1 || rows[0].OK ||
		!strings.Contains(rows[0].Detail, "h3 does not respond on TCP or UDP port 7400") {
		t.Errorf("got %+v, want one failed row for h3", rows)
	}
	s.nodes["h3"] = core.Node{Name: "h3", Drained: true}
	if rows := s.rows(); len(rows) != 1 || !rows[0].OK {
		t.Errorf("got %+v for a drained host, want one passed row", rows)
	}
	if rows := fine(func(string, *apiv1.Path) {}).rows(); len(rows) != 1 || !rows[0].OK ||
		rows[0].Detail != "h2, h3 and this host can reach each other, MTU 9000" {
		t.Errorf("got %+v, want one passed row with MTU 9000", rows)
	}
	if rows := (survey{self: "h1", reports: map[string]apiv1.Paths{"h1": {}}}).rows(); len(rows) != 0 {
		t.Errorf("got %+v for a single host, want no rows", rows)
	}
}
