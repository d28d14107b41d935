package colo

import (
	"testing"
	"time"
)

// TestRealEndOfSession checks that QEMU's timer is not due when a session ends. With a delay of 0 ms, QEMU would crash
// at the end of about one session in 300. That is too rare to wait for, so the test also queries the delay.
func TestRealEndOfSession(t *testing.T) {
	g := bootGuest(t, realContext(t))
	g.waitCount(t, 10)
	for range 5 {
		s := g.session(t, drain{})
		if err := s.WaitRequest(g.Ctx); err != nil {
			t.Fatal(err)
		}
		if err := setDelay(g.Ctx, g.client, 0); err != nil {
			t.Fatal(err)
		}
		g.disarm(t, s)
		var now map[string]any
		err := g.client.Execute(g.Ctx, "query-migrate-parameters", nil, &now)
		if ms, _ := now[paramDelay].(float64); err != nil || int64(ms) < time.Minute.Milliseconds() {
			t.Fatalf("the session has ended with a delay of %v ms; %v", ms, err)
		}
	}
}
