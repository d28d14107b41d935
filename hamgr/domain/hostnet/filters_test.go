package hostnet

import (
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/bridge"
)

// TestFilters checks that the test packets reveal what a firewall drops on a bridge, that the result has advice, and
// that no test port is left behind.
func TestFilters(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Bridge("br0")
	before, err := bridge.Traces()
	must(err)
	try := func(what, want string) {
		t.Helper()
		got, err := Filters(t.Context(), "br0")
		if err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q (%v), want %q", what, got, err, want)
		}
	}

	try("no firewall", "")
	for _, c := range []struct {
		what    string
		family  string
		setting string // the sysctl that applies the rules to bridged packets
		want    string
	}{
		{"as with Docker", "ip", "bridge-nf-call-iptables", "drops IPv4 packets"},
		{"IPv6", "ip6", "bridge-nf-call-ip6tables", "drops IPv6 packets"},
		{"rules for bridges", "bridge", "", "a bridge filter"},
	} {
		forward(t, c.family, "drop")
		if c.setting != "" {
			path := "/proc/sys/net/bridge/" + c.setting
			if _, err := os.Stat(path); err != nil {
				t.Skip("this kernel has no br_netfilter:", err)
			}
			must(os.WriteFile(path, []byte("1"), 0))
			try(c.what, c.want)
			must(os.WriteFile(path, []byte("0"), 0)) // Follow the advice.
			try(c.what+", after the advice", "")
			must(os.WriteFile(path, []byte("1"), 0))
		} else {
			try(c.what, c.want)
		}
		forward(t, c.family, "accept")
		try(c.what+", accepted", "")
	}

	if after, err := bridge.Traces(); err != nil || after != before {
		t.Errorf("got the network state %s (%v) after the test, want %s", after, err, before)
	}
}
