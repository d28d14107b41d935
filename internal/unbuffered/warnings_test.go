package unbuffered

import (
	"slices"
	"strings"
	"testing"
)

func TestWarningsNameWhatAListGivesUp(t *testing.T) {
	const general, router, ephemeral = "repeat or contradict", "healthy router", "ephemeral ports from 32768"
	udp := func(more ...string) []string {
		return append([]string{general, "even TCP in a tunnel", "key stream"}, more...)
	}
	for list, want := range map[string][]string{
		"":                                nil,
		"tcp:22":                          nil,
		"bfd":                             {general, router},
		"vrrp":                            {general, router},
		"udp:10000-20000":                 udp(),
		"udp:5004;bfd":                    udp(router),
		"udp:16384-32767":                 udp(),
		"udp:16384-32768":                 udp(ephemeral),
		"udp:30000-40000":                 udp(ephemeral), // VXLAN hashes its source port into this range.
		"udp:65535":                       udp(ephemeral),
		"udp:51820":                       udp(": 51820 (WireGuard)", ephemeral),
		"udp:5000-5060;udp:443":           udp(": 443 (QUIC), 5060 (SIP)"),
		"udp:1194;udp:4500":               udp(": 1194 (OpenVPN), 4500 (IPsec NAT-T)"),
		"udp:5061-5079":                   udp(),
		"udp:10001-30000":                 udp(),
		"udp:10000-30000":                 udp("covers 20001 ports"),
		"udp:10000-25000;udp:10000-25000": udp(),
		"udp:10000-20000;udp:20001-30001": udp("covers 20002 ports"),
		"udp:1-65535":                     udp("4789 (VXLAN)", ephemeral, "covers 65535 ports"),
	} {
		got := Warnings(entries(list))
		says := func(w Warning, text string) bool { return strings.Contains(w.Text, text) && w.Advice != "" }
		if !slices.EqualFunc(got, want, says) {
			t.Errorf("%q: got %q, want warnings with %q", list, got, want)
		}
	}
}
