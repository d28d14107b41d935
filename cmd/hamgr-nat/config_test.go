package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func write(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "nat.yaml")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// TestConfig checks that the packaged example is valid, that its comments state the defaults, and that mistakes are
// reported.
func TestConfig(t *testing.T) {
	const packaged = "../hamgr-functions/package/nat.yaml"
	b, err := os.ReadFile(packaged)
	must(t, err)
	text := string(b)
	c, err := loadConfig(packaged)
	must(t, err)
	all, err := loadConfig(write(t, regexp.MustCompile(`(?m)^#([a-z]+:)`).ReplaceAllString(text, "$1")))
	if err != nil || all.Name != c.Name || all.Port != c.Port || all.Mode != c.Mode || all.Hamgr != c.Hamgr ||
		all.TUN != c.TUN {
		t.Errorf("%v; defaults: %+v; in the comments: %+v", err, c, all)
	}

	for _, c := range []struct{ old, new, want string }{
		{"device: br0", "devise: br0", "there is no key devise"},
		{"device: br0", "", "device: missing"},
		{"address: 192.0.2.10/24", "", "address: missing"},
		{"outside: 198.51.100.7", "", "outside: missing"},
		{"outside: 198.51.100.7", "outside: 192.0.2.10", "line 9: 192.0.2.10 is the same as address"},
		{"outside: 198.51.100.7", "outside: 10.1.1.1", "line 9: 10.1.1.1 is within 10.0.0.0/8"},
		{"outside: 198.51.100.7", "outside: 198.51.100.700", "line 9: "},
		{"[10.0.0.0/8]", "[]", "inside: missing"},
		{"[10.0.0.0/8]", "[10.0.0.1/8]", "line 12: 10.0.0.1/8 is not an IPv4 network"},
		{"#mode: buffer", "mode: replays", "unknown mode \"replays\""},
		{"#tun: nat0", "tun: a-very-long-name", "tun: "},
	} {
		_, err := loadConfig(write(t, strings.Replace(text, c.old, c.new, 1)))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: want %q, got %v", c.new, c.want, err)
		}
	}
}
