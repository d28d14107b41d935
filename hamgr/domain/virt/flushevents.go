package virt

import (
	"context"
	"fmt"
	"sync"

	"libvirt.org/go/libvirt"
)

// FlushEvents returns when the events that libvirtd has received so far have been delivered. libvirtd receives a QEMU's
// events before its later replies.
func (h *Host) FlushEvents(ctx context.Context) error {
	// The reply follows the events on their connection.
	if err := boundedCall(ctx, "flush events", h.pingEventConn); err != nil {
		return err
	}

	delivered, err := loopTurns.next()
	if err != nil {
		return fmt.Errorf("flush events: %w", err)
	}
	select {
	case <-delivered:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("flush events: %w", context.Cause(ctx))
	}
}

// turnTimer waits for libvirt's event loop. The client delivers events from a timer, which runs before one that is
// armed later. The process has a single turnTimer, because the bindings never free a timer's callback.
type turnTimer struct {
	mu   sync.Mutex
	id   *int          // nil until the timer exists
	turn chan struct{} // nil while the timer is not armed
}

var loopTurns turnTimer

// next returns a channel that is closed when the timers that are due now have run.
func (t *turnTimer) next() (<-chan struct{}, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.id == nil {
		id, err := libvirt.EventAddTimeout(-1, t.fire)
		if err != nil {
			return nil, withoutCodes(err)
		}
		t.id = &id
	}
	if t.turn == nil {
		t.turn = make(chan struct{})
	}
	libvirt.EventUpdateTimeout(*t.id, 0)
	return t.turn, nil
}

func (t *turnTimer) fire(id int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	libvirt.EventUpdateTimeout(id, -1)
	if t.turn != nil {
		close(t.turn)
		t.turn = nil
	}
}

func (h *Host) pingEventConn() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.eventConn == nil {
		return ErrClosed
	}
	_, err := h.eventConn.GetLibVersion()
	return err
}
