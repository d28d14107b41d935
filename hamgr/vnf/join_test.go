package vnf

import (
	"net"
	"net/netip"
	"strings"
	"testing"
)

type bag struct{ Things Table[string, int] }

// TestBadJoin checks that Join rejects an invalid configuration before it starts anything.
func TestBadJoin(t *testing.T) {
	busy, err := net.Listen("tcp", ":0")
	must(t, err)
	defer busy.Close()
	for _, c := range []struct {
		name   string
		config Config
		want   string
	}{
		{"", Config{}, "is not a valid function name"},
		{"my dhcp", Config{}, "is not a valid function name"},
		{"../dhcp", Config{}, "is not a valid function name"},
		{"dhcp", Config{Device: "br0"}, "but no address"},
		{"dhcp", Config{Address: netip.MustParsePrefix("10.0.0.5/24"), Port: uint16(busy.Addr().(*net.TCPAddr).Port)},
			"Config.Port"},
	} {
		f, err := Join(c.name, new(bag), c.config)
		if err == nil {
			f.Close()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v, want %q", c.name, err, c.want)
		}
	}
}

// TestListenBeforeServing checks that a socket can bind to the service address before this host has that address.
func TestListenBeforeServing(t *testing.T) {
	for _, address := range []string{"192.0.2.10/24", "2001:db8::10/64"} {
		f := New(new(bag), Config{Address: netip.MustParsePrefix(address)})
		defer f.Close()
		conn, err := f.ListenPacket(0)
		if err != nil {
			t.Error(err)
			continue
		}
		conn.Close()
	}
}
