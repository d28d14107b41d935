package virt

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

var (
	// ErrNoDomain: libvirt on this host has no domain of that name.
	ErrNoDomain = apiv1.ErrNoDomain
	// ErrClosed: the Host was closed.
	ErrClosed = errors.New("the connection to libvirt was closed")
)

const (
	keepAliveSeconds = 5
	keepAliveCount   = 3
	// callLimit bounds one call. libvirt's own limit for a domain that is busy is 30 s.
	callLimit = 35 * time.Second
	// wakeEvery is how often libvirt's event loop wakes up, in milliseconds.
	wakeEvery = 100
	// retryDelay is the pause between attempts to reach a libvirtd that is down.
	retryDelay = 100 * time.Millisecond
)

// Host is hamgr's way to one libvirtd: a connection for events, and those of calls. It is safe for concurrent use.
type Host struct {
	Images Images       // where images are; set before any guest is looked at
	Log    *slog.Logger // likewise

	uri     string
	readers sync.Map // of events: the kinds that each wants, by its channel
	calls   calls

	mu     sync.Mutex       // guards conn and events
	conn   *libvirt.Connect // for events; nil: there is none now
	events []int            // libvirt's numbers of what is registered with conn

	cut  chan struct{} // one slot: the connection was lost
	stop context.CancelFunc
	kept chan struct{} // closed when keep has ended
}

// startEventLoop must come before the first connection; libvirt keeps one loop per
// process, and has no way to end it. The timer wakes the loop, which otherwise sleeps
// on while another thread adds something to watch.
var startEventLoop = sync.OnceValue(func() error {
	if err := libvirt.EventRegisterDefaultImpl(); err != nil {
		return err
	}
	if _, err := libvirt.EventAddTimeout(wakeEvery, func(int) {}); err != nil {
		return err
	}
	go func() {
		for {
			if libvirt.EventRunDefaultImpl() != nil {
				time.Sleep(retryDelay) // an error that stays must not take a core
			}
		}
	}()
	return nil
})

// Open connects to libvirt, waiting until it answers or ctx ends. The connection is made
// anew when it is lost, as when libvirtd is restarted, until Close.
func Open(ctx context.Context, uri string) (*Host, error) {
	if err := startEventLoop(); err != nil {
		return nil, fmt.Errorf("start libvirt's event loop: %w", err)
	}
	h := &Host{Log: slog.Default(), uri: uri, calls: newCalls(uri), cut: make(chan struct{}, 1), kept: make(chan struct{})}
	for {
		err := h.reach(ctx)
		if err == nil {
			break
		}
		if wait.For(ctx, retryDelay) != nil {
			go h.close() // waits for an attempt that hangs, and ends with it
			return nil, fmt.Errorf("libvirt %s is not responding: %w; is libvirtd running?", uri, err)
		}
	}
	var keep context.Context
	keep, h.stop = context.WithCancel(context.Background())
	go h.keep(keep)
	return h, nil
}

// reach waits, bounded, until there is a connection for events.
func (h *Host) reach(ctx context.Context) error {
	return within(ctx, "connect", h.listen)
}

// Close ends the connections. One with a call under way ends with that.
func (h *Host) Close() error {
	h.stop()
	<-h.kept
	return within(context.Background(), "close", h.close)
}

func (h *Host) close() error {
	h.calls.close()
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.dropLocked()
}

// dropLocked gives the connection up. Each callback holds a reference to it.
func (h *Host) dropLocked() error {
	c := h.conn
	if h.conn = nil; c == nil {
		return nil
	}
	for _, id := range h.events {
		_ = c.DomainEventDeregister(id)
	}
	h.events = nil
	c.UnregisterCloseCallback()
	_, err := c.Close()
	return err
}

// keep reconnects when the connection was lost, so that events go on arriving.
func (h *Host) keep(ctx context.Context) {
	defer close(h.kept)
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.cut:
		}
		for h.reach(ctx) != nil {
			if wait.For(ctx, retryDelay) != nil {
				return
			}
		}
		h.notify(Event{Kind: EventReconnected, Detail: "events may have been missed"})
	}
}

// listen sees to it that there is a connection for events.
func (h *Host) listen() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conn != nil && isAlive(h.conn) {
		return nil
	}
	_ = h.dropLocked()
	if h.calls.closed.Load() { // this attempt has hung for long
		return ErrClosed
	}
	c, err := connect(h.uri)
	if err != nil {
		return err
	}
	// A driver inside this process, such as test:///, cannot be cut off and says so here.
	_ = c.RegisterCloseCallback(func(*libvirt.Connect, libvirt.ConnectCloseReason) {
		wait.Notify(h.cut)
	})
	h.conn = c
	if err := h.registerLocked(c); err != nil {
		_ = h.dropLocked()
		return err
	}
	return nil
}

func (h *Host) registerLocked(c *libvirt.Connect) error {
	for _, register := range []func() (int, error){
		func() (int, error) { return c.DomainEventLifecycleRegister(nil, h.lifecycle) },
		func() (int, error) { return c.DomainEventWatchdogRegister(nil, h.watchdog) },
		func() (int, error) { return c.DomainEventRebootRegister(nil, h.reset) },
	} {
		id, err := register()
		if err != nil {
			return err
		}
		h.events = append(h.events, id)
	}
	return nil
}

// loadAll loads libvirt's second library, the one for QEMU, with the first one. Each works with its own version of the other alone, so after an upgrade of
// libvirt it would be too late. What loads it is any call, and this one does nothing.
var loadAll = sync.OnceFunc(func() { _ = new(libvirt.Connect).DomainQemuEventDeregister(-1) })

// connect opens a connection whose loss is noticed even while nothing is asked.
func connect(uri string) (*libvirt.Connect, error) {
	c, err := libvirt.NewConnect(uri)
	loadAll()
	if err == nil {
		_ = c.SetKeepAlive(keepAliveSeconds, keepAliveCount) // not with a driver inside this process
	}
	return c, err
}

// Bounded runs a call into libvirt, which cannot be interrupted, and waits for it no
// longer than ctx and callLimit allow. A call given up ends when libvirt returns: a
// libvirtd that hangs is cut off by keepalive after 20 s.
func Bounded[T any](ctx context.Context, what string, f func() (T, error)) (T, error) {
	type result struct {
		v   T
		err error
	}
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	done := make(chan result, 1)
	go func() {
		v, err := f()
		done <- result{v, err}
	}()
	select {
	case r := <-done:
		return r.v, r.err
	case <-ctx.Done():
		var none T
		return none, fmt.Errorf("libvirt did not respond in time (%s): %w", what, context.Cause(ctx))
	}
}

// within is bounded for a call without a result.
func within(ctx context.Context, what string, f func() error) error {
	_, err := Bounded(ctx, what, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

func HasCode(err error, code libvirt.ErrorNumber) bool {
	var le libvirt.Error
	return errors.As(err, &le) && le.Code == code
}
