package virt

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

var (
	// ErrNoDomain means that libvirt on this host has no domain with the given name.
	ErrNoDomain = apiv1.ErrNoDomain
	// ErrClosed is returned by calls on a Host after Close.
	ErrClosed = errors.New("the connection to libvirt was closed")
)

const (
	// eventLoopTickMillis is how often libvirt's event loop is woken.
	eventLoopTickMillis = 100
	// reconnectDelay is the pause between attempts to connect to a libvirtd that is down.
	reconnectDelay = 100 * time.Millisecond
)

// Host is a client of one libvirtd. It has one connection for events and a pool of connections for calls, and it
// reconnects when libvirtd restarts. It is safe for concurrent use, but Images and Log must be set before that.
type Host struct {
	Images Images
	Log    *slog.Logger

	pool        pool
	subscribers sync.Map // maps each channel that Events has returned to the []EventKind that it receives

	diskWatchers sync.Map // maps each *func(DiskError) of OnDiskError to its guest's name

	mu          sync.Mutex       // guards eventConn and the IDs of its callbacks
	eventConn   *libvirt.Connect // nil while disconnected
	callbackIDs []int            // the event callbacks that are registered on eventConn

	diskCallbackID *int // nil unless the callback for disk errors is registered

	reconnects atomic.Uint64 // counts the times when events may have been missed
	inspected  sync.Map      // maps a guest's name to the *Memo[Info] of InspectCached

	disconnected chan struct{} // notified when eventConn is lost
	down         atomic.Bool   // see Disconnected
	stop         context.CancelFunc
	reconnecting sync.WaitGroup
}

// startEventLoop starts libvirt's event loop. There is one per process; it must be started before the first connection
// and cannot be stopped. Without the timer, a sleeping loop would not notice a watch that another thread has added.
var startEventLoop = sync.OnceValue(func() error {
	if err := libvirt.EventRegisterDefaultImpl(); err != nil {
		return err
	}
	if _, err := libvirt.EventAddTimeout(eventLoopTickMillis, func(int) {}); err != nil {
		return err
	}
	go func() {
		for {
			if libvirt.EventRunDefaultImpl() != nil {
				time.Sleep(reconnectDelay) // Do not spin on a persistent error.
			}
		}
	}()
	return nil
})

// Open connects to libvirt, and retries until libvirt responds or ctx is done. The caller must call Close.
func Open(ctx context.Context, uri string) (*Host, error) {
	if err := startEventLoop(); err != nil {
		return nil, fmt.Errorf("start libvirt's event loop: %w", withoutCodes(err))
	}
	h := &Host{Log: slog.Default(), pool: newPool(uri), disconnected: make(chan struct{}, 1)}
	if err := h.connectWithRetry(ctx); err != nil {
		go func() { _ = h.closeConnections() }() // This blocks for as long as the last attempt hangs.
		return nil, fmt.Errorf("libvirt %s is not responding: %w; is libvirtd running?", uri, err)
	}
	ctx, h.stop = context.WithCancel(context.Background())
	h.reconnecting.Go(func() { h.reconnectLoop(ctx) })
	return h, nil
}

// Close closes all connections. A connection with a call in progress is closed when that call returns.
func (h *Host) Close() error {
	h.stop()
	h.reconnecting.Wait()
	return boundedCall(context.Background(), "close", h.closeConnections)
}

func (h *Host) closeConnections() error {
	h.pool.close()
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.closeEventConnLocked()
}
