package dashboard

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"
)

// dnsTimeout limits the reverse lookup, in case the name server is down.
const dnsTimeout = 2 * time.Second

// knownHost reports whether a Host header is an IP address or a name of this machine. This prevents DNS rebinding, in
// which another site makes its own name resolve to this machine. The name is therefore never resolved. It is compared
// with the hostname, and with the reverse DNS names of the address local.
func knownHost(ctx context.Context, host, local string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil || host == "localhost" {
		return true
	}

	hostname, _ := os.Hostname() // Without it, the reverse DNS names remain.
	short, _, _ := strings.Cut(hostname, ".")
	names := []string{hostname, short, short + ".local"}
	matches := func(name string) bool {
		return strings.EqualFold(strings.TrimSuffix(name, "."), strings.TrimSuffix(host, "."))
	}

	if slices.ContainsFunc(names, matches) {
		return true
	}
	ip, _, err := net.SplitHostPort(local)

	// Some machines map other sites' names to the loopback address, to block those sites.
	if a, _ := netip.ParseAddr(ip); err != nil || a.IsLoopback() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()
	names, _ = net.DefaultResolver.LookupAddr(ctx, ip)
	return slices.ContainsFunc(names, matches)
}
