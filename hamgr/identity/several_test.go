package identity

import (
	"crypto/tls"
	"errors"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestTokenForSeveral checks that the given number of hosts can join, each under an unused name, and that a refusal
// does not use up the token.
func TestTokenForSeveral(t *testing.T) {
	first := founded(t, "h1")
	gate := Gate{Dir: first, Admit: func(_, id, _ string) error {
		if id != "" {
			t.Error("such a token renews the certificate of a node")
		}
		return nil
	}, Vacant: func(name string) error {
		if name == "h1" {
			return errors.New("the cluster has a node h1")
		}
		return nil
	}}
	token, err := InviteSeveral(first, serve(t, first, func(c *tls.Conn) { gate.Welcome(c) }), 2, time.Hour)
	must(t, err)
	for _, try := range [][2]string{
		{"h1", "has a node h1"}, {AnyName, "newer hamgr"}, {"h2", ""}, {"h2", "has joined as h2"}, {"h3", ""},
		{"h4", "was used before"},
	} {
		token.Node, token.ID = try[0], "of another host"
		err := Join(t.Context(), filepath.Join(t.TempDir(), "identity"), token, here, dial,
			func(netip.Addr, []byte) error { return nil })
		if (err == nil) != (try[1] == "") || err != nil && !strings.Contains(err.Error(), try[1]) {
			t.Errorf("as %s: %v, want %q", try[0], err, try[1])
		}
	}
}
