package api

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// TestOrderAfterStart: a host that has just booted waits for the state. From an empty one it would take the leader for an older version.
func TestOrderAfterStart(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	w.upgrade(t)
	protected(t, w)
	w.set(func() { w.lagging["h3"], w.seen["h3"] = true, core.State{} })
	w.nodes["h3"].server.startWait = time.Millisecond
	move := func() error {
		return post(t, w.client("h3"), "/v1/protections/web1/failover", apiv1.FailoverRequest{To: "h2"}, nil)
	}
	wantError(t, move(), apiv1.CodeUnreachable, 5, "h3 has not caught up")
	wantError(t, post(t, w.client("h3"), "/v1/protections/web1/rehearsal", apiv1.RehearsalRequest{}, nil), apiv1.CodeUnreachable, 5, "h3 has not caught up")

	w.nodes["h3"].server.startWait = time.Minute
	done := make(chan error, 1)
	go func() { done <- move() }()
	select {
	case err := <-done:
		t.Fatalf("an answer before it has caught up: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	w.set(func() { w.lagging["h3"] = false })
	check.Must(t, check.Receive(t, done, "an answer once h3 has caught up"))
}
