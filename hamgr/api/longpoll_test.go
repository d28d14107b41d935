package api

import (
	"context"
	"net/http"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/test/check"
)

func get(t *testing.T, c *client.Client, path string, out any) error {
	t.Helper()
	return c.Do(t.Context(), http.MethodGet, path, nil, out)
}

// TestWaitsAreBounded checks that waiting requests are limited, and do not hold up other requests.
func TestWaitsAreBounded(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	s := w.nodes["h1"].server
	for range maxWaiting - 1 {
		if _, err := s.acquireWaitSlot(); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	gone := make(chan error)
	go func() { gone <- w.client("h1").Do(ctx, http.MethodGet, "/v1/events?since=99&wait", nil, nil) }()
	check.Until(t, "the last request that may wait does so", func() bool { return s.waiting.Load() == maxWaiting })
	for _, path := range []string{"/v1/health?wait=1h", "/v1/events?since=99&wait=1h"} {
		wantError(t, get(t, w.client("h1"), path, nil), apiv1.CodeUnreachable, 5, "256 requests are already waiting on h1", "or without wait")
	}
	if err := get(t, w.client("h1"), "/v1/health", nil); err != nil {
		t.Error(err)
	}
	cancel()
	check.Receive(t, gone, "the clients have left")
	check.Until(t, "the server sees that the client has left", func() bool { return s.waiting.Load() < maxWaiting })
}
