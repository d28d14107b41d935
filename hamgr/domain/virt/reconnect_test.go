package virt

import (
	"context"
	"testing"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

func TestMissingHostIsNotDisconnected(t *testing.T) {
	var h *Host
	if h.Disconnected() {
		t.Error("got a broken connection, want none without a Host")
	}
}

func TestHostIsDisconnectedUntilItReconnects(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	events := h.Events(t.Context(), EventReconnected)
	if h.Disconnected() {
		t.Error("got a broken connection after Open, want a working one")
	}

	func() {
		h.mu.Lock() // This blocks the attempt to reconnect.
		defer h.mu.Unlock()
		wait.Notify(h.disconnected)
		check.Until(t, "the connection is reported as broken", h.Disconnected)
	}()
	check.Receive(t, events, "the connection is restored")
	if h.Disconnected() {
		t.Error("got a broken connection after reconnecting, want a working one")
	}
}

func TestHostStaysDisconnectedIfReconnectingIsCanceled(t *testing.T) {
	h := &Host{disconnected: make(chan struct{})}
	h.pool.closed.Store(true) // Every attempt to connect fails.
	events := h.Events(t.Context(), EventReconnected)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		h.reconnectLoop(ctx)
	}()

	check.Send(t, h.disconnected, struct{}{}, "the connection breaks")
	cancel()
	check.Receive(t, ended, "the loop ends")
	if !h.Disconnected() || len(events) != 0 {
		t.Errorf("got disconnected=%v and %d events, want true and none", h.Disconnected(), len(events))
	}
}
