package serve

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/test/check"
)

// TestSettingsWithAnotherAddress checks that the daemon starts with the address that the other nodes know, and reports
// the difference.
func TestSettingsWithAnotherAddress(t *testing.T) {
	dir := t.TempDir()
	a, err := identity.NewAuthority("test")
	check.Must(t, err)
	check.Must(t, a.Enroll(dir, "h1", netip.MustParseAddr("10.0.0.1")))
	who, err := identity.Load(dir)
	check.Must(t, err)
	managers := map[string]string{"h1": "10.0.0.9", "h2": "10.0.0.2"}
	cfg := config.Config{Node: "h1", Addr: "10.0.0.9", Managers: managers}
	if problem := useCertificateAddress(&cfg, who); !strings.Contains(problem, "10.0.0.9") ||
		!strings.Contains(problem, "10.0.0.1,") {
		t.Errorf("people are told %q", problem)
	}
	if cfg.Addr != "10.0.0.1" || cfg.Managers["h1"] != "10.0.0.1" || managers["h1"] != "10.0.0.9" {
		t.Errorf("it uses %s, and the managers are %v", cfg.Addr, cfg.Managers)
	}
	if problem := useCertificateAddress(&cfg, who); problem != "" {
		t.Errorf("both say the same, and people are told %q", problem)
	}
}
