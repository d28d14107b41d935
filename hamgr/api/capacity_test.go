package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// TestRoomIsKept checks that a request with keep-room is refused if it would use up the N+1 capacity, and that other
// requests get a warning.
func TestRoomIsKept(t *testing.T) {
	w, c := withGuests(t, "web1")
	for _, n := range w.nodes {
		n.server.View = func() core.View {
			v := w.view()
			v.MemoryFree = map[string]uint64{"h3": 1 << 20}
			return v
		}
	}
	const warning = "after a failure of h1, no host would have memory for a new replica of web1 (1024 MiB)"
	wantError(t, post(t, c, "/v1/protections?keep-room", apiv1.ProtectRequest{Domain: "web1"}, nil), apiv1.CodeNoRoom, 4, warning)
	var got apiv1.Protected
	check.Must(t, post(t, c, "/v1/protections", apiv1.ProtectRequest{Domain: "web1"}, &got))
	s, err := c.Status(t.Context())
	if h, _ := s.Health(""); err != nil || !contains(got.Warning, warning) || !contains(h.Text, warning) {
		t.Errorf("got the warning %q and the health %q (%v), want %q in both", got.Warning, h.Text, err, warning)
	}
}
