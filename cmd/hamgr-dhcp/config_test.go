package main

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestBadConfig checks that each mistake causes one error, which names its location.
func TestBadConfig(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{"device: br0", "devise: br0", "line 3: there is no key devise"},
		{"device: br0", "", "device: missing"},
		{"address: 10.0.0.53/24", "", "address: missing"},
		{"address: 10.0.0.53/24", "address: 10.0.0.53", "line 2: "},
		{"lease: 1h", "lease: 1", "line 5: `1` is not a time; add a unit"},
		{"lease: 1h", "lease: 1s", "line 5: the lease time 1s must be between 1m"},
		{"lease: 1h", "lease: long", "line 5: `long` is not a time such as 500ms, 30s or 12h"},
		{"probe: 0s", "probe: 1m", "probe: 1m0s"},
		{"10.0.0.50-10.0.0.55", "10.0.0.50", "line 10: \"10.0.0.50\" is not a range"},
		{"10.0.0.50-10.0.0.55", "10.0.0.55-10.0.0.50",
			"line 10: the range 10.0.0.55-10.0.0.50 is not within 10.0.0.0/24"},
		{"10.0.0.50-10.0.0.55", "10.0.0.53-10.0.0.53", ""}, // there is a reservation
		{"10.1.2.1-10.1.2.200", "10.1.0.1-10.2.0.0", "line 15: "},
		{"10.1.2.1-10.1.2.200", "10.1.0.0-10.1.0.0", "line 14: 10.1.0.0/16 has no addresses to lease"},
		{"net: 10.1.0.0/16", "net: 10.0.0.0/8", "line 14: 10.0.0.0/8 overlaps with 10.0.0.0/24"},
		{"net: 10.1.0.0/16", "net: 10.1.0.1/16", "line 14: 10.1.0.1/16 is a host address"},
		{"net: 10.1.0.0/16", "net: fd00::/64", "subnets: number 2 has no net"},
		{"router: 10.0.0.50", "router: 10.7.0.1", "line 11: the router 10.7.0.1 is not in 10.0.0.0/24"},
		{"52:54:00:00:00:99", "52:54:00:00:00", "line 13: "},
		{"address: 10.0.0.55}", "address: 10.0.0.53}", "line 13: 10.0.0.53 is not available"},
		{"10.0.0.2, 10.0.0.3", "10.0.0.2, fd00::1", "line 6: fd00::1 is not an IPv4 address"},
		{"probe: 0s", "\tprobe: 0s", "line 4 begins with a tab"},
	} {
		_, err := loadConfig(write(t, strings.Replace(someConfig, c.old, c.new, 1)))
		if c.want == "" && err == nil {
			continue
		}
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: want %q, got %v", c.new, c.want, err)
		}
	}

	if _, err := loadConfig("/nonexistent/dhcp.yaml"); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}

const packaged = "../hamgr-functions/package/dhcp.yaml"

// TestPackagedConfig checks that the example is valid, and that its comments state the defaults.
func TestPackagedConfig(t *testing.T) {
	c, err := loadConfig(packaged)
	must(t, err)
	text, err := os.ReadFile(packaged)
	must(t, err)
	all, err := loadConfig(write(t, regexp.MustCompile(`(?m)^#([a-z]+:)`).ReplaceAllString(string(text), "$1")))
	must(t, err)
	if all.Name != c.Name || all.Port != c.Port || all.Hamgr != c.Hamgr || all.Socket != c.Socket ||
		all.Probe != c.Probe {
		t.Errorf("defaults: %+v; in the comments: %+v", c, all)
	}
}
