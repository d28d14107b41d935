package virt

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/internal/wait"
)

// closeEventConnLocked deregisters the callbacks first, because each of them holds a reference to the connection.
func (h *Host) closeEventConnLocked() error {
	if h.eventConn == nil {
		return nil
	}
	for _, id := range h.callbackIDs {
		_ = h.eventConn.DomainEventDeregister(id)
	}
	if h.diskCallbackID != nil {
		_ = h.eventConn.DomainQemuEventDeregister(*h.diskCallbackID)
	}
	_ = h.eventConn.UnregisterCloseCallback()
	_, err := h.eventConn.Close()
	h.eventConn, h.callbackIDs, h.diskCallbackID = nil, nil, nil
	return err
}

// Disconnected reports whether the connection to libvirt has broken, and is not restored yet. It never blocks, and h
// may be nil.
func (h *Host) Disconnected() bool { return h != nil && h.down.Load() }

// reconnectLoop restores the event connection whenever it is lost, until ctx is done.
func (h *Host) reconnectLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.disconnected:
		}
		h.down.Store(true)
		if h.connectWithRetry(ctx) != nil {
			return
		}
		h.reconnects.Add(1)
		h.down.Store(false)
		h.publish(Event{Kind: EventReconnected, Detail: "events may have been missed"})
	}
}

// connectWithRetry opens the event connection. If ctx is done first, it returns the error of the last attempt.
func (h *Host) connectWithRetry(ctx context.Context) (err error) {
	_ = wait.Until(ctx, reconnectDelay, func() bool {
		err = boundedCall(ctx, "connect", h.ensureEventConn)
		return err == nil
	})
	return err
}

// ensureEventConn opens the event connection and registers the callbacks, unless the connection is still alive. It
// ignores errors from closing a connection, because that one is dead or has already failed.
func (h *Host) ensureEventConn() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.eventConn != nil && isAlive(h.eventConn) {
		return nil
	}
	_ = h.closeEventConnLocked()
	if h.pool.closed.Load() { // The Host was closed while this attempt waited for the lock.
		return ErrClosed
	}

	c, err := connect(h.pool.uri)
	if err != nil {
		return err
	}
	// This fails for in-process drivers such as test:///, which cannot be disconnected.
	_ = c.RegisterCloseCallback(func(*libvirt.Connect, libvirt.ConnectCloseReason) { wait.Notify(h.disconnected) })
	h.eventConn = c

	for _, register := range []func() (int, error){
		func() (int, error) { return c.DomainEventLifecycleRegister(nil, h.onLifecycle) },
		func() (int, error) { return c.DomainEventWatchdogRegister(nil, h.onWatchdog) },
		func() (int, error) { return c.DomainEventRebootRegister(nil, h.onReset) },
		func() (int, error) { return c.DomainEventBlockJob2Register(nil, h.onBlockJob) },
	} {
		id, err := register()
		if err != nil {
			_ = h.closeEventConnLocked()
			return fmt.Errorf("subscribe to domain events: %w", err)
		}
		h.callbackIDs = append(h.callbackIDs, id)
	}
	if err := h.subscribeToDiskErrorsLocked(); err != nil {
		_ = h.closeEventConnLocked()
		return err
	}
	return nil
}
