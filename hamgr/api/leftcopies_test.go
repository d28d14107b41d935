package api

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// TestCopiesOfAStoppingNode checks that a drain waits for former copies, which libvirt would shut down as if they were
// the guest.
func TestCopiesOfAStoppingNode(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{Order: core.Order{Domain: "web1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2"}}})
	for _, c := range []struct {
		agent  fakeAgent
		live   string
		copies string
	}{
		{fakeAgent{domains: map[string]apiv1.DomainInfo{"web1": {State: "paused"}}}, alive, "[a copy of web1]"},
		{fakeAgent{domains: map[string]apiv1.DomainInfo{"web1": {State: "shut off"}}}, alive, "[]"},
		{fakeAgent{}, alive, "[]"},
		{fakeAgent{behind: true}, alive, "[a copy of web1]"},
		{fakeAgent{behind: true}, silent, "[]"},
	} {
		*w.nodes["h3"].agent = c.agent
		w.set(func() { w.live["h3"] = c.live })
		for _, asked := range []string{"h1", "h3"} {
			st, err := w.client("h1").Status(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(w.nodes[asked].server.copiesOn("h3", st)); got != c.copies && (asked == "h1" || c.live == alive) {
				t.Errorf("%+v, asked on %s: got the copies %s, want %s", c, asked, got, c.copies)
			}
		}
	}
}

// Each response takes 5 ms, and none arrives for g7.
func TestOnlyGuestsWithoutAResponseCountAsCopiesAtALargeSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := largeCluster(4000, "healthy")
		p := s.Protections["g9"]
		p.Function = true
		s.Protections["g9"] = p
		server, c := laggingServer()
		c.state, c.pending = s, s
		server.Host.Domain = func(ctx context.Context, name string, _ uint64) (apiv1.DomainInfo, error) {
			switch name {
			case "g7":
				return apiv1.DomainInfo{}, wait.Sleep(ctx, time.Hour)
			case "g8", "g9":
				return apiv1.DomainInfo{State: "running"}, nil
			}
			return apiv1.DomainInfo{}, cmp.Or(wait.Sleep(ctx, 5*time.Millisecond), apiv1.ErrNoDomain)
		}
		began := time.Now()
		got := server.copiesOn("h0", apiv1.Status{})
		if fmt.Sprint(got) != "[a copy of g7 a copy of g8]" || time.Since(began) != copiesTimeout {
			t.Errorf("got %d copies after %v, want those of g7 and g8: %.100s", len(got), time.Since(began), fmt.Sprint(got))
		}
	})
}
