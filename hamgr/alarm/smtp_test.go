package alarm

import (
	"net"
	"strings"
	"testing"

	"github.com/emersion/go-sasl"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/check"
)

func TestMailClosesConnectionWithoutTLS(t *testing.T) {
	r := newRelay(t, "plain", sasl.Plain)
	got := alarmsTo(config.Receiver{URL: "smtp://me:secret@" + r.addr, To: "ops@example.org"}).Test(t.Context(), "")
	if !strings.Contains(got[0].Problem, "STARTTLS") {
		t.Errorf("got %q, want a refusal to log in without STARTTLS", got[0].Problem)
	}
	check.Receive(t, r.closed, "the end of the session")
}

func TestHeloName(t *testing.T) {
	for _, c := range [][3]string{
		{"kvm1.example.org", "192.0.2.1", "kvm1.example.org"},
		{"kvm1", "192.0.2.1", "[192.0.2.1]"},
		{"", "2001:db8::1", "[IPv6:2001:db8::1]"},
	} {
		if got := heloName(c[0], &net.TCPAddr{IP: net.ParseIP(c[1])}); got != c[2] {
			t.Errorf("%q at %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
