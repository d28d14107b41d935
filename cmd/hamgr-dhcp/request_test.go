package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"github.com/hamgr/hamgr/test/check"
)

func FuzzParseRequest(f *testing.F) {
	path := filepath.Join(f.TempDir(), "dhcp.yaml")
	check.Must(f, os.WriteFile(path, []byte(someConfig), 0o600))
	c, err := loadConfig(path)
	check.Must(f, err)
	f.Add(message(machine(1), dhcpv4.MessageTypeDiscover, dhcpv4.WithOption(dhcpv4.OptHostName("lap\x1btop"))).ToBytes())
	f.Add(message(nil, dhcpv4.MessageTypeRequest, dhcpv4.WithOption(dhcpv4.OptClientIdentifier([]byte("id")))).ToBytes())

	f.Fuzz(func(t *testing.T, packet []byte) {
		m, err := dhcpv4.FromBytes(packet)
		if err != nil {
			return
		}
		r, err := (&Server{config: c}).parseRequest(m, c.Address.Value.Addr())
		if err == nil && (r.subnet == nil || len(r.client.id) < 2 || strings.ContainsFunc(r.client.host, unicode.IsControl)) {
			t.Fatalf("got %+v, want a subnet, an identifier and a printable name", r.client)
		}
	})
}
